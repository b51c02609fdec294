package spool

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/weir-agent/weir/internal/base/units"
	"github.com/weir-agent/weir/wab"
)

// Wait checks the counts at intervals that grow between these bounds.
const shortestPoll, longestPoll = time.Millisecond, 50 * time.Millisecond

// diskGrace is how long Wait waits for the disk after its context has ended. An empty queue is no failure merely
// because the caller had no time to spare.
const diskGrace = 5 * time.Second

// Wait returns once no record is waiting, and that is saved, so that even an exit without Close repeats no call. Its
// error then wraps ErrUndelivered if Stats counts dead letters or lost records. If ctx ends first, the error wraps that
// of ctx, and says how many records wait and why.
func (q *Queue) Wait(ctx context.Context) error {
	for pause := shortestPoll; ; pause = min(2*pause, longestPoll) {
		if q.Stats().Waiting == 0 {
			isEmpty, err := q.settleWithin(ctx)
			if err != nil {
				return fmt.Errorf("spool: wait: confirm on the disk that no record waits: %w", err)
			}
			if isEmpty {
				return undeliveredError(q.Stats())
			}
		}
		q.delivery.EndLinger()
		select {
		case <-time.After(pause):
		case <-q.closed:
			if q.Stats().Waiting > 0 {
				return ErrClosed
			}
		case <-ctx.Done():
			q.delivery.expectExit()
			return q.stillWaiting(ctx.Err())
		}
	}
}

// settleWithin is like settle, but does not wait for ever for a disk that hangs.
func (q *Queue) settleWithin(ctx context.Context) (bool, error) {
	var isEmpty bool
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		isEmpty, err = q.settle()
	}()
	select {
	case <-done:
		return isEmpty, err
	case <-ctx.Done():
	}
	select {
	case <-done:
		return isEmpty, err
	case <-time.After(diskGrace):
		return false, ctx.Err()
	}
}

// settle is for a queue in which no record seems to wait. If the quarantine confirms that, it saves the cursor.
func (q *Queue) settle() (isEmpty bool, err error) {
	if disk := q.storage; len(disk.unreadable.list()) > 0 {
		if err := disk.unreadable.recount(disk.data); err != nil && !q.closing.Load() {
			return false, err
		}
		if q.Stats().Waiting > 0 {
			return false, nil
		}
	}
	err = q.storage.engine.StoreCursors()
	if errors.Is(err, wab.ErrClosed) { // Close makes the last save, and reports its failure
		<-q.released
		return true, nil
	}
	return true, err
}

func (q *Queue) stillWaiting(cause error) error {
	err := fmt.Errorf("spool: wait for %s: %w", units.Count(q.Stats().Waiting, "record"), cause)
	if why := q.delivery.lastError(); why != "" {
		return fmt.Errorf("%w; the last failure was %s", err, why)
	}
	return err
}

// undeliveredError returns nil if every record that no longer waits was delivered or dropped.
func undeliveredError(st Stats) error {
	var causes []string
	if st.Dead > 0 {
		causes = append(causes, "the queue has "+units.Count(st.Dead, "dead letter")+" (see DeadLetters, Requeue and Drop)")
	}
	if st.Lost > 0 {
		causes = append(causes, "the queue has lost "+units.Count(st.Lost, "record")+" (to clear that, run the daemon "+
			"on its directory, and then weir acknowledge)")
	}
	if len(causes) == 0 {
		return nil
	}
	return fmt.Errorf("%w: %s", ErrUndelivered, strings.Join(causes, ", and "))
}
