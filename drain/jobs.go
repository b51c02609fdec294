package drain

import (
	"bytes"
	"errors"
	"slices"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab/record"
)

// storeFullRetryDelay is the delay between attempts to add to a full dead-letter store.
const storeFullRetryDelay = time.Second

// jobs is the disk I/O of a session. All pieces in one stage share a job, and so a sync.
type jobs struct {
	of            [stages]job
	cursorDue     bool // the cursor should be stored without delay
	storingCursor bool
	recheckAt     time.Time // when the endpoint is next asked for a record in overflow
}

// job is the state of the I/O for one stage.
type job struct {
	pieces   []*piece // in progress
	failures int      // consecutive
	due      time.Time
}

// startJobs starts the jobs that are due. It returns when to call it again, or the zero time.
func (s *session) startJobs(now time.Time) (next time.Time) {
	if s.jobs.cursorDue && !s.jobs.storingCursor {
		s.storeCursor()
	}
	for st := storing; st < stages; st++ {
		j, pieces := &s.jobs.of[st], s.inStage(st)
		switch {
		case j.pieces != nil || len(pieces) == 0:
		case j.due.After(now):
			next = earliest(next, j.due)
		case st == overflow && slices.ContainsFunc(pieces, func(p *piece) bool { return s.expire(p, now) }):
			next = now
		default:
			j.pieces = pieces
			done := 0
			s.background(func() (err error) {
				done, err = s.runJob(st, pieces)
				return err
			}, func(err error) { s.jobDone(st, done, err) })
		}
	}
	return next
}

// storeCursor makes the last confirm durable, and with it the end of each batch in the window.
func (s *session) storeCursor() {
	s.jobs.cursorDue = false
	s.jobs.storingCursor = true
	slots := slices.Clone(s.slots)
	s.background(s.shard.origin.storeCursor, func(error) { // the log reports the error, and delivery goes on
		s.jobs.storingCursor = false
		for _, b := range slots {
			b.unmarked = false
		}
	})
}

// runJob stores the letters of pieces, and returns for how many of the pieces it is done. It runs on its
// own goroutine, while the loop leaves the pieces alone.
func (s *session) runJob(st stage, pieces []*piece) (int, error) {
	if st == overflow { // one by one, to learn which of them fit
		for i, p := range pieces {
			if err := s.shard.origin.store(s.sinkCtx, p.letters); err != nil {
				return i, err
			}
		}
		return len(pieces), nil
	}
	var letters []deadletter.Letter
	for _, p := range pieces {
		letters = append(letters, p.letters...)
	}
	if err := s.shard.origin.store(s.sinkCtx, letters); err != nil {
		return 0, err
	}
	return len(pieces), nil
}

// jobDone handles the end of a job that finished the first n of its pieces.
func (s *session) jobDone(st stage, n int, err error) {
	j, now := &s.jobs.of[st], time.Now()
	done, left := j.pieces[:n], j.pieces[n:]
	j.pieces = nil
	for _, p := range done {
		s.stored(p, now)
	}
	if err == nil {
		j.failures = 0
		return
	}
	s.worker.meter.recordError(err.Error(), err.Error(), now)
	switch {
	case errors.Is(err, deadletter.ErrFull) && st == storing:
		for _, p := range left {
			s.replace(p, p.overflow()...)
		}
		j.failures = 0
		s.jobs.of[overflow].due = now
	case st == overflow:
		j.due = now.Add(storeFullRetryDelay)
	default:
		j.failures++
		j.due = now.Add(s.opts.waits().After(j.failures))
	}
}

// stored finishes a piece whose letters are in the store.
func (s *session) stored(p *piece, now time.Time) {
	s.drain.parking.add(p.lane.stream, p.letters, p.keys, now)
	if isDeferred(&p.letters[0]) {
		p.lane.deferring--
		s.jobs.cursorDue = true // until then, a kill leaves them in both the log and the store
	}
	s.finishAs(tally.Passed, p.lane, p.items)
	s.worker.countLetters(p.letters)
	s.replace(p)
}

// overflow returns the pieces that replace p if the store is full. Its letters may wait for long, so each
// has its own copy of the payload, which would otherwise pin those of its neighbors.
func (p *piece) overflow() (all []*piece) {
	if isDeferred(&p.letters[0]) {
		p.lane.deferring--
		return []*piece{p.part(p.items)}
	}
	for i, l := range p.letters {
		l.Payload = bytes.Clone(l.Payload)
		one := p.pick([]int{i})
		one.records = []record.Record{l.Record}
		q := p.part(one)
		q.stage, q.letters, q.excess = overflow, []deadletter.Letter{l}, true
		all = append(all, q)
	}
	return all
}

// returnToOverflow handles a failure of the piece that retryOverflow had sent.
func (s *session) returnToOverflow(p *piece, v result) {
	p.stage = overflow
	p.failed = v.ended
	took := v.ended.Sub(v.permit.Started)
	s.jobs.recheckAt = v.ended.Add(max(s.opts.BackoffMax, 10*took, v.wait)) // a small share of the time
}

// retryOverflow asks the endpoint again for one of the records that do not fit into the dead-letter
// store, in case it was repaired. They take turns: one in each BackoffMax, or one after the other
// while they are accepted. It returns when to call it again, or the zero time.
func (s *session) retryOverflow(now time.Time) time.Time {
	var oldest *piece
	for _, p := range s.pieces {
		switch {
		case p.stage != overflow && p.excess:
			return time.Time{}
		case p.stage == overflow && p.letters[0].Parked && (oldest == nil || p.failed.Before(oldest.failed)):
			oldest = p
		}
	}
	switch {
	case oldest == nil || s.jobs.of[overflow].pieces != nil:
		return time.Time{}
	case now.Before(s.jobs.recheckAt):
		return s.jobs.recheckAt
	}
	oldest.stage = ready
	return time.Time{}
}
