package shard

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/drain/internal/lane"
	"github.com/weir-agent/weir/wab/record"
)

// ErrNotInTheWay is returned by SetAside for a record that no shard is trying to deliver.
var ErrNotInTheWay = errors.New("drain: no shard is trying to deliver that record")

// commands carries the operator's requests to the goroutine of a shard, and outlasts its sessions.
type commands struct {
	retryNow atomic.Bool
	// The shard runs the functions in these channels. An interrupt also ends its session.
	requests   chan func()
	interrupts chan func()

	// Only the shard's goroutine uses these.
	asides       []*asideRequest
	afterSession func()
}

func newCommands() *commands {
	return &commands{requests: make(chan func()), interrupts: make(chan func())}
}

// asideRequest is a call to SetAside that a session has taken on.
type asideRequest struct {
	id     record.ID
	stored bool       // the record is on its way to the store
	result chan error // capacity 1
}

func (c *commands) setAside(ctx context.Context, id record.ID) error {
	r := &asideRequest{id: id, result: make(chan error, 1)}
	result, err := ask(ctx, c.requests, func() { c.asides = append(c.asides, r) }, r.result)
	return cmp.Or(err, result)
}

func (c *commands) betweenSessions(ctx context.Context, f func()) error {
	done := make(chan struct{})
	_, err := ask(ctx, c.interrupts, func() {
		c.afterSession = func() {
			f()
			close(done)
		}
	}, done)
	return err
}

// ask sends a request and waits for its answer, until ctx is done.
func ask[T any](ctx context.Context, to chan<- func(), request func(), answers <-chan T) (answer T, err error) {
	select {
	case to <- request:
	case <-ctx.Done():
		return answer, ctx.Err()
	}
	select {
	case answer = <-answers:
		return answer, nil
	case <-ctx.Done():
		return answer, ctx.Err()
	}
}

// step carries out the requests, as far as that is possible now.
func (c *commands) step(o *outbox, lanes *lane.Set, now time.Time) {
	c.asides = slices.DeleteFunc(c.asides, func(r *asideRequest) bool { return r.advance(o, now) })
	if c.retryNow.Swap(false) {
		lanes.Hurry(now)
		for _, p := range o.inStage(ready) {
			p.notBefore = time.Time{}
		}
	}
}

// sessionEnded answers the requests that are left.
func (c *commands) sessionEnded() {
	for _, r := range c.asides {
		r.result <- ErrNotInTheWay
	}
	c.asides = nil
	if f := c.afterSession; f != nil {
		c.afterSession = nil
		f()
	}
}

// advance takes the next step for r, and reports whether it has been answered.
func (r *asideRequest) advance(o *outbox, now time.Time) bool {
	for _, p := range o.all {
		i := slices.IndexFunc(p.Records, func(have record.Record) bool { return have.ID == r.id })
		switch {
		case i < 0:
			continue
		case p.stage == overflow:
			r.result <- fmt.Errorf("drain: set %v aside: %w; that is done once there is space",
				r.id, deadletter.ErrFull)
			return true
		case p.stage == storing:
			r.stored = true
		case p.stage == ready && p.lane.ProbePhase() != lane.ProbeUnderWay:
			aside, rest := p.setAside(i, now)
			o.replace(p, aside, rest)
			p.lane.SetAside()
			r.stored = true
		}
		return false
	}
	if r.stored {
		r.result <- nil
	} else {
		r.result <- ErrNotInTheWay
	}
	return true
}
