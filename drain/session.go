package drain

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-agent/weir/drain/internal/policy"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// session is the state of one run of a worker's loop. It is owned by the loop goroutine; other
// goroutines access it through post.
type session struct {
	worker     *worker
	opts       *Options
	sinkCtx    context.Context // context of sink calls and jobs
	cancelSink context.CancelFunc
	events     chan func()
	batches    chan batch
	exited     chan struct{} // closed when the loop has exited
	wg         sync.WaitGroup

	window
	state   policy.State
	trouble Trouble
	gate    gate
	scout   scout
	jobs    jobs
	asides  []*asideRequest

	calls     []*call       // in flight and not abandoned, oldest first
	abandoned int           // abandoned calls that have not returned
	requests  uint64        // calls so far
	latency   time.Duration // of the last call that delivered a record
	collectAt time.Time     // when to look at what running calls have delivered
	heard     uint64        // the version of the news that the policy has seen

	stop     atomic.Bool // the drain is stopping
	cancelAt time.Time   // if stopping, when calls are canceled
	exitAt   time.Time   // if stopping, when to stop waiting for them
	err      error       // the error that stopped the feed
}

// post runs f on the loop goroutine, or drops it if the loop has exited.
func (s *session) post(f func()) {
	select {
	case s.events <- f:
	case <-s.exited:
	}
}

// waitGoroutines waits for the session's goroutines for up to HangGrace, or until exitAt if the
// session is stopping.
func (s *session) waitGoroutines() {
	done := make(chan struct{})
	go func() {
		s.wg.Wait()
		close(done)
	}()
	t := time.NewTimer(s.opts.HangGrace)
	defer t.Stop()
	if s.stop.Load() {
		t.Reset(time.Until(s.exitAt))
	}
	select {
	case <-done:
	case <-t.C:
	}
}

// runFeed sends batches to the loop. It runs in its own goroutine.
func (s *session) runFeed(ctx context.Context, f feed) {
	defer func() {
		if v := recover(); v != nil {
			err := s.worker.panicked(false, v)
			s.post(func() { s.err = err })
		}
	}()
	defer f.close() // read-only
	lockFeedThread()
	for ctx.Err() == nil {
		b, err := f.next(ctx)
		switch {
		case ctx.Err() != nil:
			return
		case errors.Is(err, wab.ErrClosed):
			s.post(func() { s.err = err })
			return
		case err != nil:
			s.worker.meter.recordError(err.Error(), err.Error(), time.Now())
			sleep(ctx, readRetryDelay)
			continue
		}
		select {
		case s.batches <- b:
		case <-ctx.Done():
		}
	}
}

// readRetryDelay is the delay after a failed read from the feed.
const readRetryDelay = time.Second

func (s *session) loop(ctx context.Context) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	done, discards := ctx.Done(), s.worker.discards
	for {
		now := time.Now()
		s.watchCalls(now)
		attempt, next := s.start(now)
		s.publish(attempt)
		if s.shouldExit(now) {
			return
		}
		next = earliest(next, s.nextWatch(now))
		if s.stop.Load() {
			next = earliest(next, s.exitAt)
			if s.cancelAt.After(now) {
				next = earliest(next, s.cancelAt)
			}
		}
		timer.Stop()
		if !next.IsZero() {
			timer.Reset(time.Until(next))
		}
		var batches chan batch
		if s.canAdmit() {
			batches = s.batches
		}
		select {
		case f := <-s.events:
			f()
		case b := <-batches:
			s.admit(b)
		case <-timer.C:
		case r := <-s.worker.asides:
			s.asides = append(s.asides, r)
		case <-s.worker.wake:
		case s.worker.discarding = <-discards:
			done, discards = nil, nil
			s.stop.Store(true)
			s.cancelAt, s.exitAt = time.Now(), time.Now().Add(s.opts.StopTimeout)
		case <-done:
			done, discards = nil, nil
			s.stop.Store(true)
			s.cancelAt = time.Now().Add(s.opts.StopTimeout / 10 * 9)
			s.exitAt = time.Now().Add(s.opts.StopTimeout)
		}
	}
}

// shouldExit reports whether the loop should exit. It also cancels the calls at cancelAt.
func (s *session) shouldExit(now time.Time) bool {
	if s.stop.Load() && !now.Before(s.cancelAt) {
		s.cancelSink()
	}
	quiet := len(s.calls) == 0 && s.jobs.running == 0
	switch {
	case s.stop.Load():
		return quiet && s.abandoned == 0 || !now.Before(s.exitAt)
	case s.err != nil:
		return quiet && (len(s.pieces) == 0 || errors.Is(s.err, errPanicked))
	}
	return false
}

// earliest returns the earlier of two times, ignoring a zero time.
func earliest(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}

// start starts every job and attempt that is ready. It returns when the next attempt is due and when
// to call it again. A zero time means to wait for the next event.
func (s *session) start(now time.Time) (attempt, next time.Time) {
	s.hearNews(now)
	s.asides = slices.DeleteFunc(s.asides, func(r *asideRequest) bool { return s.setAside(r, now) })
	if !s.stop.Load() && !s.worker.drain.paused.Load() && s.abandoned < s.opts.MaxInFlight {
		next = earliest(earliest(s.retryOverflow(now), s.sendProbe(now)), s.lookForNew(now))
		attempt = s.sendFront(now)
	}
	return attempt, earliest(earliest(attempt, next), s.startJobs(now))
}

// hearNews tells the policy what the other workers have seen.
func (s *session) hearNews(now time.Time) {
	o, ok := s.worker.drain.news.since(&s.heard, s.state.Letters, now)
	if !ok {
		return
	}
	if s.state, _ = policy.Decide(s.state, o); s.state.Letters {
		s.gate.reopen()
	}
}

// publish copies the session's state to the worker's stats.
func (s *session) publish(next time.Time) {
	state, why := s.status()
	var oldest time.Time
	if len(s.slots) > 0 {
		oldest = s.slots[0].oldest
	}
	records, trouble := 0, s.trouble
	for _, p := range s.pieces {
		records += p.len()
	}
	var blocking record.Coordinate
	switch p := s.front(); {
	case p == nil:
		trouble = NoTrouble
	case p != nil && s.state.Order == policy.Always && p.history.First > 0 && (p.len() == 1 || s.scout.nears > 0):
		blocking = p.records[0].Coordinate
	}
	s.worker.meter.update(func(st *ShardStats) {
		st.InFlight, st.InFlightRecords, st.Hung, st.NextAttempt, st.Oldest = len(s.slots), records, s.abandoned, next, oldest
		st.Trouble, st.Blocking, st.RequestRecords = trouble, blocking, s.state.Limit().Records
		if why == "" && state > Delivering {
			why = st.LastError
		}
	})
	s.worker.setState(state, why)
}

func (s *session) status() (State, string) {
	waiting := s.front() != nil
	switch {
	case s.err != nil:
		return Failed, s.err.Error()
	case s.abandoned >= s.opts.MaxInFlight:
		return Failed, fmt.Sprintf("%d sink calls are hung", s.abandoned)
	case s.worker.drain.paused.Load():
		return Paused, ""
	case s.hasOverflow():
		return DeadLetterFull, ""
	case waiting && (s.gate.held || s.trouble == RejectsAll && s.gate.failures > 0):
		return Held, ""
	case waiting && s.gate.failures > 0, s.jobs.failing():
		return Retrying, ""
	case len(s.slots) > 0 || len(s.pieces) > 0:
		return Delivering, ""
	}
	return Idle, ""
}
