package drain

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/drain/internal/blame"
	"github.com/weir-agent/weir/wab/record"
)

// ErrNotInTheWay is returned by SetAside for a record that no shard is trying to deliver.
var ErrNotInTheWay = errors.New("drain: no shard is trying to deliver that record")

// asideRequest is a call to SetAside that a session has taken on.
type asideRequest struct {
	id     record.ID
	stored bool       // the record is on its way to the store
	result chan error // capacity 1
}

// SetAside makes a final dead letter of a record that a shard is trying to deliver, such as the one
// in ShardStats.Blocking, so that later records can go. It waits for a request in flight, and returns
// nil once the record is in the store. It must be called while Run is running.
func (d *Drain) SetAside(ctx context.Context, id record.ID) error {
	for _, w := range d.shards {
		r := &asideRequest{id: id, result: make(chan error, 1)}
		select {
		case w.asides <- func() { w.settingAside = append(w.settingAside, r) }:
		case <-ctx.Done():
			return ctx.Err()
		}
		select {
		case err := <-r.result:
			if !errors.Is(err, ErrNotInTheWay) {
				return err
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return ErrNotInTheWay
}

// setAside takes the next step for r, and reports whether it has been answered.
func (s *session) setAside(r *asideRequest, now time.Time) bool {
	for _, p := range s.pieces {
		i := slices.IndexFunc(p.records, func(have record.Record) bool { return have.ID == r.id })
		switch {
		case i < 0:
			continue
		case p.stage == overflow:
			r.result <- fmt.Errorf("drain: set %v aside: %w; that is done once there is space", r.id, deadletter.ErrFull)
			return true
		case p.stage == storing:
			r.stored = true
		case p.stage == ready && !p.lane.probe.underWay:
			o := p.outcome
			if o.Reason = "set aside by the operator; " + o.Reason; p.failed.IsZero() {
				o.Reason = "set aside by the operator"
			}
			q := p.part(p.slice(i, i+1))
			q.stage, q.letters = storing, []deadletter.Letter{p.letter(i, o, now)}
			rest := p.part(p.filter(func(k int) bool { return k != i }))
			rest.history, rest.failed = blame.History{}, time.Time{}
			s.replace(p, q, rest)
			r.stored = true
			p.lane.cancelProbe()
			p.lane.probe.StartNearest() // so that the status soon names the next record, if that fails too
			p.lane.backoff.Reset()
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
