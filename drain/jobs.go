package drain

import (
	"bytes"
	"errors"
	"slices"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/wab/record"
)

// storeFullRetryDelay is the delay between attempts to add to a full dead-letter store.
const storeFullRetryDelay = time.Second

// jobs is the disk I/O of a session. All pieces in one stage share a job, and so a sync.
type jobs struct {
	running   int
	of        [stages]job
	recheckAt time.Time // when the endpoint is next asked for a record in overflow
}

// job is the state of the I/O for one stage.
type job struct {
	pieces   []*piece // in progress
	failures int      // consecutive
	due      time.Time
}

func (j *jobs) failing() bool { return j.of[storing].failures+j.of[settling].failures > 0 }

// background runs work on another goroutine, and then done on the loop's.
func (s *session) background(work func() error, done func(error)) {
	s.jobs.running++
	s.wg.Go(func() {
		var err error
		defer func() {
			if v := recover(); v != nil {
				err = s.worker.panicked(false, v)
			}
			s.post(func() {
				s.jobs.running--
				done(err)
			})
		}()
		err = work()
	})
}

// inStage returns the pieces in a stage.
func (w *window) inStage(st stage) (all []*piece) {
	for _, p := range w.pieces {
		if p.stage == st {
			all = append(all, p)
		}
	}
	return all
}

func (w *window) hasOverflow() bool {
	return slices.ContainsFunc(w.pieces, func(p *piece) bool { return p.stage == overflow })
}

// startJobs starts the jobs that are due. It returns when to call it again, or the zero time.
func (s *session) startJobs(now time.Time) (next time.Time) {
	for st := marking; st < stages; st++ {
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

// runJob does the I/O of a stage, and returns for how many of the pieces it is done. It runs on its
// own goroutine, while the loop leaves the pieces alone.
func (s *session) runJob(st stage, pieces []*piece) (int, error) {
	o := s.worker.origin
	var letters []deadletter.Letter
	var records []record.Record
	for _, p := range pieces {
		letters, records = append(letters, p.letters...), append(records, p.records...)
	}
	var err error
	switch st {
	case marking:
		_ = o.storeCursor() // send the records even if it failed; the log reports the error
	case settling:
		err = o.settle(s.sinkCtx, records)
	case storing:
		err = o.store(s.sinkCtx, letters, records)
	case overflow: // one by one, to learn which of them fit
		for i, p := range pieces {
			if err := o.store(s.sinkCtx, p.letters, p.records); err != nil {
				return i, err
			}
		}
	}
	if err != nil {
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
		switch st {
		case marking: // a probe may have delivered some of its records meanwhile
			s.replace(p, p.part(s.unfinished(p.items)))
			continue
		case settling:
			s.worker.meter.delivered(p.records, now)
		default:
			s.finished.add(p.spans...)
			s.countLetters(p.letters)
		}
		s.replace(p)
	}
	s.confirm()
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
		j.failures, s.jobs.of[overflow].due = 0, now
	case st == overflow:
		j.due = now.Add(storeFullRetryDelay)
	default:
		j.failures++
		j.due = now.Add(s.opts.backoff(j.failures))
	}
}

// overflow returns a piece for each letter of p. They may wait for long, so each has its own copy of
// the payload, which would otherwise pin those of its neighbors.
func (p *piece) overflow() (all []*piece) {
	for i, l := range p.letters {
		l.Payload = bytes.Clone(l.Payload)
		q := p.part(items{p.shard, []record.Record{l.Record}, slices.Clone(p.spans[i : i+1])})
		q.stage, q.letters, q.excess = overflow, []deadletter.Letter{l}, true
		all = append(all, q)
	}
	return all
}

// countLetters counts and reports the letters that were stored.
func (s *session) countLetters(letters []deadletter.Letter) {
	for len(letters) > 0 {
		n, l := 1, &letters[0]
		for n < len(letters) && letters[n].Parked == l.Parked {
			n++
		}
		for _, l := range letters[:n] {
			if !l.Parked {
				s.worker.drain.workerOf(l.Shard).meter.update(func(st *ShardStats) { st.Final++ })
			}
		}
		letters = letters[n:]
		if l.Parked && s.state.Letters { // counted when it was first parked
			continue
		}
		notify := s.opts.Observer.DeadLettered
		s.worker.meter.update(func(st *ShardStats) {
			if st.DeadLettered += uint64(n); l.Parked {
				st.Parked += uint64(n)
			}
		})
		if l.Parked && s.opts.Observer.Parked != nil {
			notify = s.opts.Observer.Parked
		}
		if notify != nil {
			notify(s.worker.number, n, l.Reason)
		}
	}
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
