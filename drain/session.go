package drain

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/wab"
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

	slots []*slot // in log order
	end   wab.Position
	jobs  int // number of running jobs
	delivery

	stopping bool
	cancelAt time.Time // if stopping, when calls are canceled
	exitAt   time.Time // if stopping, when to stop waiting for them
	err      error     // the error that stopped the feed
}

const (
	// lookAhead is how many batches beyond MaxInFlight may be admitted to probe the endpoint.
	lookAhead = 4
	// maxUnfinished is how many batches beyond MaxInFlight may be waiting on single failing
	// records.
	maxUnfinished = 16
)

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
	if s.stopping {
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
	done := ctx.Done()
	for {
		now := time.Now()
		if s.shouldExit(now) {
			return
		}
		s.abandonHung(now)
		attempt := s.start(now)
		s.publish(attempt)
		next := earliest(attempt, s.nextHangDeadline())
		if s.stopping {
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
		case <-s.worker.wake:
		case <-done:
			done, s.stopping = nil, true
			s.cancelAt = time.Now().Add(s.opts.StopTimeout / 10 * 9)
			s.exitAt = time.Now().Add(s.opts.StopTimeout)
		}
	}
}

// shouldExit reports whether the loop should exit. It also cancels the calls at cancelAt.
func (s *session) shouldExit(now time.Time) bool {
	if s.stopping && !now.Before(s.cancelAt) {
		s.cancelSink()
	}
	quiet := len(s.calls) == 0 && s.jobs == 0
	switch {
	case s.stopping:
		return quiet && s.abandoned == 0 || !now.Before(s.exitAt)
	case s.err != nil:
		return quiet && (len(s.slots) == 0 || errors.Is(s.err, errPanicked))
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

// canAdmit reports whether the window has space for another batch. So that a bad record cannot
// block delivery, a batch does not count if all its remaining pieces failed while others were
// accepted. While nothing is accepted, a few extra batches are admitted, one at a time, as probes.
func (s *session) canAdmit() bool {
	open, unfinished := 0, 0
	for _, b := range s.slots {
		if len(b.pieces) > 0 {
			unfinished++
		}
		for _, p := range b.pieces {
			if !p.overtaken() && !(p.othersAccepted && s.opts.MaxInFlight > 1) {
				open++
				break
			}
		}
	}
	if s.stopping || unfinished >= s.opts.MaxInFlight+maxUnfinished {
		return false
	}
	return open < s.opts.MaxInFlight || s.probe && open < s.opts.MaxInFlight+lookAhead && s.probeCandidate() == nil
}

// admit adds a batch to the window. Its end becomes a cursor mark before it is first sent.
func (s *session) admit(b batch) {
	s.worker.meter.update(func(st *ShardStats) {
		st.Read = b.end
		st.InFlightRecords += len(b.records)
	})
	if n := len(s.slots); n > 0 && len(b.records) == 0 {
		// Merge an empty batch into the previous one, so it does not use up a mark.
		s.slots[n-1].end = b.end
		s.slots[n-1].skipped += b.skipped
		s.advanceCursor()
		return
	}
	slot := &slot{end: b.end, shard: b.shard, skipped: b.skipped}
	if len(b.records) > 0 {
		p := &piece{slot: slot, records: b.records}
		if b.storeEnd {
			p.job = storeCursorJob
		}
		slot.pieces, slot.oldest = []*piece{p}, b.records[0].Appended
	}
	s.slots = append(s.slots, slot)
	s.advanceCursor()
}

// advanceCursor removes the leading finished batches and moves the cursor past them.
func (s *session) advanceCursor() {
	n, others := 0, uint64(0)
	for n < len(s.slots) && len(s.slots[n].pieces) == 0 {
		s.end = s.slots[n].end
		others += s.slots[n].skipped
		n++
	}
	s.slots = s.slots[n:]
	// The cursor stores only MaxMarks batch ends. Beyond those, adjacent finished batches can be
	// merged.
	for i := len(s.slots) - 2; i >= wab.MaxMarks; i-- {
		if len(s.slots[i].pieces) == 0 && len(s.slots[i+1].pieces) == 0 {
			s.slots[i+1].skipped += s.slots[i].skipped
			s.slots = append(s.slots[:i], s.slots[i+1:]...)
			n++
		}
	}
	marks := make([]wab.Position, len(s.slots))
	for i, b := range s.slots {
		marks[i] = b.end
	}
	s.worker.origin.confirm(s.end, marks)
	s.worker.meter.update(func(st *ShardStats) {
		st.Batches += uint64(n)
		st.Skipped += others
		if s.end != (wab.Position{}) {
			st.Confirmed = s.end
		}
	})
}

// start starts every job and attempt that is ready. It returns when to call it again, or the zero
// time to wait for the next event.
func (s *session) start(now time.Time) (next time.Time) {
	if s.stopping {
		return time.Time{}
	}
	canSend := !s.worker.drain.paused.Load() && s.abandoned < s.opts.MaxInFlight
	for _, b := range s.slots {
		for _, p := range b.pieces {
			if p.job != noJob && !p.busy {
				next = earliest(next, s.startJob(p, now))
			}
		}
	}
	for _, p := range s.sendOrder() {
		if canSend && p.job == noJob && !p.busy {
			next = earliest(next, s.trySend(p, now))
		}
	}
	if p := s.probeCandidate(); canSend && s.probe && p != nil {
		next = earliest(next, s.tryProbe(p, now))
	}
	if s.removeExpired() {
		return s.start(now) // later pieces may be ready now
	}
	return next
}

// sendOrder returns the candidates for sending, highest priority first. In strict order the list
// ends at the first piece that is not overtaken. Otherwise failed pieces go last, so they never
// block the others.
func (s *session) sendOrder() (all []*piece) {
	for _, b := range s.slots {
		for _, p := range b.pieces {
			all = append(all, p)
			if s.opts.MaxInFlight == 1 && !p.overtaken() {
				return all
			}
		}
	}
	if s.opts.MaxInFlight > 1 {
		slices.SortStableFunc(all, compareFailures)
	}
	return all
}

// compareFailures orders pieces by how likely they are to be accepted: first those that never
// failed, then smaller ones, which are less likely to contain a bad record, then those that failed
// longest ago.
func compareFailures(a, b *piece) int {
	if a.failed.IsZero() || b.failed.IsZero() {
		return a.failed.Compare(b.failed)
	}
	return cmp.Or(len(a.records)-len(b.records), a.failed.Compare(b.failed))
}

// expired removes records older than MaxAge from p and reports whether p is now empty.
func (s *session) expired(p *piece, now time.Time) bool {
	if !s.worker.expires || s.opts.MaxAge == 0 || p.job == settleJob {
		return false
	}
	limit := now.Add(-s.opts.MaxAge)
	if !s.opts.Started.Before(limit) {
		return false
	}
	if n := p.expire(limit); n > 0 {
		s.worker.meter.update(func(st *ShardStats) {
			st.Expired += uint64(n)
			st.InFlightRecords -= n
		})
	}
	return p.size() == 0
}

// removeExpired removes the pieces whose records have all expired and reports whether there were
// any.
func (s *session) removeExpired() (removed bool) {
	for _, b := range s.slots {
		for _, p := range b.pieces {
			if p.size() == 0 {
				b.swap(p)
				removed = true
			}
		}
	}
	if removed {
		s.advanceCursor()
	}
	return removed
}

// startJob starts p's job if it is due. Otherwise it returns the due time.
func (s *session) startJob(p *piece, now time.Time) time.Time {
	if p.due.After(now) {
		return p.due
	}
	if s.expired(p, now) {
		return time.Time{}
	}
	p.busy = true
	s.jobs++
	s.wg.Go(func() {
		var err error
		defer func() {
			if v := recover(); v != nil {
				err = s.worker.panicked(false, v)
			}
			s.post(func() { s.jobDone(p, err) })
		}()
		err = p.runJob(s.sinkCtx, s.worker.origin)
	})
	return time.Time{}
}

// jobDone handles the completion of a job.
func (s *session) jobDone(p *piece, err error) {
	s.jobs--
	p.busy = false
	now := time.Now()
	if p.job == storeCursorJob { // send the records even if it failed; the log reports the error
		p.job = noJob
		return
	}
	if err != nil {
		p.fails++
		p.storeFull = errors.Is(err, deadletter.ErrFull)
		p.due = now.Add(s.opts.backoff(p.fails))
		if p.storeFull {
			p.due = now.Add(storeFullRetryDelay)
		}
		s.worker.meter.recordError(err.Error(), err.Error(), now)
		return
	}
	if n := len(p.letters); p.job == deadLetterJob {
		s.worker.meter.update(func(st *ShardStats) {
			st.DeadLettered += uint64(n)
			st.InFlightRecords -= n
		})
		if p.provisional {
			s.worker.drain.provisional.add(p.letters, s.worker.number == requeueWorker)
		}
		if f := s.opts.Observer.DeadLettered; f != nil {
			f(s.worker.number, n, p.letters[0].Reason)
		}
	} else {
		s.worker.drain.provisional.remove(p.records)
		s.worker.meter.delivered(p.records, now)
	}
	p.slot.swap(p)
	s.advanceCursor()
}

// storeFullRetryDelay is the delay between attempts to add to a full dead-letter store.
const storeFullRetryDelay = time.Second

// publish copies the session's state to the worker's stats.
func (s *session) publish(next time.Time) {
	state, why := s.state()
	var oldest time.Time
	if len(s.slots) > 0 {
		oldest = s.slots[0].oldest
	}
	s.worker.meter.update(func(st *ShardStats) {
		st.InFlight, st.Hung, st.NextAttempt, st.Oldest = len(s.slots), s.abandoned, next, oldest
		if why == "" && state > Delivering {
			why = st.LastError
		}
	})
	s.worker.setState(state, why)
}

func (s *session) state() (State, string) {
	retrying, full, progressing := false, false, false
	for _, b := range s.slots {
		for _, p := range b.pieces {
			retrying = retrying || p.fails > 0 && (!p.overtaken() || s.failStreak > recentRequests)
			progressing = progressing || p.fails == 0
			full = full || p.storeFull
		}
	}
	// Failures are not an outage while other records are accepted.
	if s.failStreak == 0 || progressing && s.failStreak <= recentRequests {
		retrying = false
	}
	switch {
	case s.err != nil:
		return Failed, s.err.Error()
	case s.abandoned >= s.opts.MaxInFlight:
		return Failed, fmt.Sprintf("%d sink calls are hung", s.abandoned)
	case s.worker.drain.paused.Load():
		return Paused, ""
	case full:
		return DeadLetterFull, ""
	case s.gate.held && len(s.slots) > 0:
		return Held, ""
	case retrying:
		return Retrying, ""
	case len(s.slots) > 0:
		return Delivering, ""
	}
	return Idle, ""
}
