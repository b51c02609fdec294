package weir

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-agent/weir/ingest/frame"
	"github.com/weir-agent/weir/wab/record"
)

// The protocol has no batch of tracked pushes. But the daemon stores the frames that arrive together with one sync, and
// answers them in order. So the client sends all the frames that it has as one round, and then reads their replies.

// Tracked is the result for one record of PushTrackedAll.
type Tracked struct {
	Coordinate Coordinate // if Err is nil
	Err        error      // as PushTracked would return it
}

// errAfterRefusal is the result of the frames that follow a refused one, which the daemon does not read.
var errAfterRefusal = notSent(errors.New("an earlier record was refused"))

// PushTrackedAll is like PushTracked for several records, which are stored in order and share a sync. It returns a
// result for each. The records after a refused one fail with ErrNotSent. After any other error, later records may
// succeed.
func (c *Client) PushTrackedAll(ctx context.Context, d Durability, payloads [][]byte) []Tracked {
	results := slices.Repeat([]Tracked{{Err: errAfterRefusal}}, len(payloads))
	var frames [][]byte
	for i, payload := range payloads {
		if err := checkRecord(payload); err != nil {
			results[i].Err = err
			break
		}
		frames = append(frames, trackedFrame(d, payload))
	}
	if len(frames) == 0 {
		return results
	}
	ctx, cancel := context.WithTimeout(ctx, c.opts.Timeout)
	defer cancel()
	err := c.acquire(ctx)
	if err == nil {
		defer c.release()
		err = c.connect(ctx, frame.PushTracked)
	}
	if err != nil {
		copy(results, slices.Repeat([]Tracked{{Err: err}}, len(frames)))
		return results
	}
	copy(results, c.exchangeRound(ctx, frames))
	return results
}

// trackedCall is a call of PushTracked.
type trackedCall struct {
	ctx    context.Context // done once the call has returned
	frame  []byte
	result chan Tracked // has room for the one result
}

// PushTracked is like Push, but also returns the record's coordinate, whose id it verifies against
// the payload. Concurrent calls share a sync. A daemon without support for tracked pushes causes a
// NackError with reason UnknownMessage.
func (c *Client) PushTracked(ctx context.Context, d Durability, payload []byte) (Coordinate, error) {
	if err := checkRecord(payload); err != nil {
		return Coordinate{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, c.opts.Timeout)
	defer cancel()
	call := &trackedCall{ctx: ctx, frame: trackedFrame(d, payload), result: make(chan Tracked, 1)}
	c.addWaiting(call)
	for {
		select {
		case r := <-call.result:
			return r.Coordinate, r.Err
		case c.sem <- struct{}{}:
			if err := c.startRound(call); err != nil {
				return Coordinate{}, err
			}
		case <-ctx.Done():
			if c.withdraw(call) {
				return Coordinate{}, errBusy(ctx)
			}
			return Coordinate{}, fmt.Errorf("weir: read the reply: %w", ctx.Err())
		}
	}
}

// addWaiting adds a call to those of the next round.
func (c *Client) addWaiting(call *trackedCall) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.waiting = append(c.waiting, call)
}

// withdraw removes a call from those of the next round, and reports whether it was among them.
func (c *Client) withdraw(call *trackedCall) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	before := len(c.waiting)
	c.waiting = slices.DeleteFunc(c.waiting, func(other *trackedCall) bool { return other == call })
	return len(c.waiting) < before
}

// startRound sends the frames of all waiting calls, unless the previous round has sent that of first. Its
// caller has the turn, which passes to the round. An error concerns first alone, whose frame is not sent.
func (c *Client) startRound(first *trackedCall) error {
	c.mu.Lock()
	isWaiting := slices.Contains(c.waiting, first)
	c.mu.Unlock()
	if !isWaiting {
		c.release()
		return nil
	}
	if err := c.connect(first.ctx, frame.PushTracked); err != nil {
		c.withdraw(first)
		c.release()
		return err
	}
	c.mu.Lock()
	calls := c.waiting
	c.waiting = nil
	c.mu.Unlock()
	go func() {
		defer c.release()
		c.runRound(calls)
	}()
	return nil
}

// runRound gives each call its result, or makes it wait for the next round. A call that ends does not fail the others,
// so the round is canceled only when all have ended.
func (c *Client) runRound(calls []*trackedCall) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	var ended atomic.Int64
	frames := make([][]byte, len(calls))
	for i, call := range calls {
		frames[i] = call.frame
		defer context.AfterFunc(call.ctx, func() {
			if ended.Add(1) == int64(len(calls)) {
				cancel()
			}
		})()
	}
	for i, r := range c.exchangeRound(ctx, frames) {
		switch call := calls[i]; {
		case call.ctx.Err() != nil && r.Err != nil: // the call reports its own context
		case r.Err == errAfterRefusal:
			c.addWaiting(call)
		default:
			call.result <- r
		}
	}
}

func trackedFrame(d Durability, payload []byte) []byte {
	return frame.Append(make([]byte, 0, len(payload)+frame.Overhead), frame.PushTracked, d, payload)
}

// exchangeRound sends frames and reads their replies. It does both at once, because the daemon stops reading while its
// replies are not read. The caller has the turn. Any error except a transient Nack drops the connection.
func (c *Client) exchangeRound(ctx context.Context, frames [][]byte) []Tracked {
	stop := c.closeOnCancel(ctx)
	l := c.conn
	var writing sync.WaitGroup
	writing.Go(func() {
		if _, err := l.write(slices.Concat(frames...), time.Time{}); err != nil {
			closeWrite(l) // if the daemon has refused a frame, its replies are still readable
		}
	})
	results := make([]Tracked, len(frames))
	var broken error // the result of the frames that get no reply
	for i := range results {
		if broken != nil {
			results[i].Err = broken
			continue
		}
		at, err := readCoordinate(l, frames[i])
		if err != nil && !isNack(err) && ctx.Err() != nil {
			err = fmt.Errorf("%w (%w)", err, ctx.Err())
		}
		results[i] = Tracked{at, err}
		switch {
		case StateOf(err) == Refused:
			broken = errAfterRefusal
		case err != nil && !isTransient(err):
			broken = err
		}
	}
	if broken != nil {
		l.nc.Close() // which ends the write
	}
	writing.Wait()
	if !stop() || broken != nil {
		c.drop()
	}
	return results
}

// readCoordinate reads the reply to a tracked push, and verifies it against that frame.
func readCoordinate(l *conn, sent []byte) (Coordinate, error) {
	reply, err := l.read(frame.PushTracked)
	if err != nil {
		return Coordinate{}, err
	}
	at, err := frame.ParseCoordinate(reply)
	if err != nil {
		return Coordinate{}, fmt.Errorf("weir: read the reply: %w", err)
	}
	payload := sent[frame.HeaderLen:][:len(sent)-frame.Overhead]
	if at.ID != record.ComputeID(at.Segment, at.Index, payload) {
		return Coordinate{}, fmt.Errorf("weir: read the reply: %w: the record id does not match the payload", errReply)
	}
	return at, nil
}
