package drain

import (
	"cmp"
	"slices"
	"time"

	"github.com/weir-agent/weir/drain/internal/pace"
	"github.com/weir-agent/weir/drain/internal/schedule"
)

// scanPause is how many times its own duration must pass after a scan before the next. A scan reads the whole store,
// and a large requeue arrives in many parts.
const scanPause = 2

// scanResult is the waiting letters of the store, in the order of the log.
type scanResult struct {
	letters []scannedLetter
	runs    []letterRun
}

// scannedLetter has no pointers, so that the garbage collector can skip a million of them.
type scannedLetter struct {
	waitingLetter
	index uint64 // in its segment
	run   int    // in scanResult.runs
}

// letterRun is what many letters have in common.
type letterRun struct {
	segment string
	shard   int
	stream  stream
}

// scan finds the letters of earlier runs and those that were requeued.
func (r *retrier) scan(start time.Time) {
	r.disk.scanAt = time.Time{}
	for _, l := range r.parking.lanes { // the scan finds these again
		l.unscheduled.due = nil
		l.unscheduled.resting = nil
	}
	var found scanResult
	r.job(func() (err error) {
		found, err = r.listWaiting(start)
		return err
	}, func(err error, now time.Time) {
		r.disk.scanNotBefore = now.Add(scanPause * now.Sub(start))
		if err != nil {
			r.scanLater(now)
		}
		for _, letter := range found.letters {
			run := &found.runs[letter.run]
			l := r.parking.laneLocked(pace.Lane{Shard: run.shard, Stream: run.stream.number})
			l.order = run.stream.order
			r.parking.addScannedLocked(l, letter.waitingLetter)
		}
		r.parking.loaded = true
		r.drain.wakeShards()
	})
}

func (p *parking) addScannedLocked(l *parkedLane, w waitingLetter) {
	isRequeued := w.reason == schedule.Requeued
	if isRequeued { // the cause is taken to be repaired
		l.reopen()
		l.size = maxBatchRecords
	}
	known, isKnown := p.letters[w.ref]
	switch {
	case isKnown && isRequeued:
		known.lane.queue.Requeue(known.entry)
	case isKnown:
	case w.inOrder || w.reason == schedule.Deferred || p.roomLocked(l) > 0:
		p.scheduleLocked(l, w)
	case isRequeued:
		l.unscheduled.due = append(l.unscheduled.due, w.ref)
	default:
		l.unscheduled.resting = append(l.unscheduled.resting, w.ref)
	}
}

// scanLater has letters that could not be read looked for again. They stay in the store.
func (r *retrier) scanLater(now time.Time) {
	r.disk.scanAt = earliest(r.disk.scanAt, now.Add(r.opts.HoldInterval))
}

// listWaiting returns the waiting letters that can be read.
func (r *retrier) listWaiting(now time.Time) (found scanResult, failed error) {
	store := r.drain.dead.Stats()
	waiting := int(store.Requeued + store.Parked)
	if waiting == 0 {
		return scanResult{}, nil
	}
	found.letters = make([]scannedLetter, 0, waiting)
	runs := map[letterRun]int{}
	for l, err := range r.drain.dead.List() {
		if r.stopping.Load() {
			return scanResult{}, nil
		}
		failed = cmp.Or(failed, err)
		if err != nil || !l.Parked && !l.Requeued {
			continue
		}
		run := letterRun{segment: l.Segment, shard: l.Shard, stream: r.drain.to.streamOf(&l.Record)}
		number, known := runs[run]
		if !known {
			number = len(found.runs)
			runs[run] = number
			found.runs = append(found.runs, run)
		}
		if len(found.letters) == waiting { // a requeue is under way; growing step by step would need twice the memory
			found.letters = slices.Grow(found.letters, int(store.Letters)-waiting)
		}
		found.letters = append(found.letters, scannedLetter{waitingOf(&l, run.stream.order, now), l.Index, number})
	}
	if len(found.letters) >= waiting { // the damage is elsewhere
		failed = nil
	}
	slices.SortFunc(found.letters, func(a, b scannedLetter) int {
		return cmp.Or(cmp.Compare(found.runs[a.run].segment, found.runs[b.run].segment), cmp.Compare(a.index, b.index))
	})
	return found, failed
}
