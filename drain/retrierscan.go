package drain

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/weir-agent/weir/drain/internal/schedule"
)

// scanPause is how many times its own duration must pass after a scan before the next. A scan reads the whole store,
// and a large requeue arrives in many parts.
const scanPause = 2

// scanResult is the waiting letters of the store. It is divided into blocks, because one allocation for a million
// letters would overshoot the garbage collector's memory limit.
type scanResult map[letterBlock][]scannedLetter

// letterBlock is the part of one lane that lies in a range of blockRecords records.
type letterBlock struct {
	segment string
	number  uint64 // in the segment
	shard   int
	stream  stream
}

const blockRecords = 16 << 10

// scannedLetter has no pointers, so the garbage collector need not read it.
type scannedLetter struct {
	waitingLetter
	index uint64 // in its segment
}

func compareBlocks(a, b letterBlock) int {
	return cmp.Or(cmp.Compare(a.segment, b.segment), cmp.Compare(a.number, b.number))
}

// scan finds the letters of earlier runs and those that were requeued.
func (r *retrier) scan(start time.Time) {
	r.disk.scanAt = time.Time{}
	for _, l := range r.parking.lanes { // the scan finds these again
		l.unscheduled.due = nil
		l.unscheduled.resting = nil
	}
	var found scanResult
	var keyed []scannedKeyed
	r.job(func() (err error) {
		found, keyed, err = r.listWaiting(start)
		return err
	}, func(err error, now time.Time) {
		r.disk.scanNotBefore = now.Add(scanPause * now.Sub(start))
		if err != nil {
			r.scanLater(now)
		}
		for _, block := range slices.SortedFunc(maps.Keys(found), compareBlocks) {
			l := r.parking.laneLocked(block.stream.in(block.shard))
			l.stream = block.stream
			for _, letter := range found[block] {
				r.parking.addScannedLocked(l, letter.waitingLetter)
			}
			delete(found, block)
		}
		r.addScannedKeyed(keyed)
		r.parking.loaded = true
		r.drain.wakeShards()
	})
}

func (p *parking) addScannedLocked(l *parkedLane, w waitingLetter) {
	isRequeued := w.reason == schedule.Requeued
	if isRequeued {
		l.reopenForRequeue()
	}
	known, isKnown := p.letters[w.ref]
	switch {
	case isKnown && isRequeued:
		known.lane.queue.Requeue(known.entry)
	case isKnown:
	case w.inOrder || w.reason == schedule.Spilled || p.roomLocked(l) > 0:
		p.scheduleLocked(l, w)
	case isRequeued:
		l.unscheduled.due.push(w.ref)
	default:
		l.unscheduled.resting.push(w.ref)
	}
}

// scanLater has letters that could not be read looked for again. They stay in the store.
func (r *retrier) scanLater(now time.Time) {
	r.disk.scanAt = earliest(r.disk.scanAt, now.Add(r.opts.HoldInterval))
}

// listWaiting returns the waiting letters that can be read, and apart from them the letters for the lines of keys.
// Each block is in the order of the log.
func (r *retrier) listWaiting(now time.Time) (found scanResult, keyed []scannedKeyed, failed error) {
	to, store := r.drain.to, r.drain.dead.Stats()
	missing := store.Requeued + store.Parked
	finalsBlock := to.plan.FinalsBlockKeys()
	if finalsBlock {
		missing = store.Letters
	}
	if missing == 0 {
		return nil, nil, nil
	}
	found = scanResult{}
	for l, err := range r.drain.dead.List() {
		if r.stopping.Load() {
			return nil, nil, nil
		}
		failed = cmp.Or(failed, err)
		isWaiting := l.Parked || l.Requeued
		if err != nil || !isWaiting && !finalsBlock {
			continue
		}
		missing--
		of := to.streamOf(&l.Record)
		if key := to.keys.idOf(&l.Record, l.Shard, of); key != 0 {
			keyed = append(keyed, scannedKeyed{to.keys.lined(&l, of.rule, now), placeOf(&l), key, l.Shard, of})
		} else if isWaiting {
			block := letterBlock{segment: l.Segment, number: l.Index / blockRecords, shard: l.Shard, stream: of}
			found[block] = append(found[block], scannedLetter{waitingOf(&l, of.rule, now), l.Index})
		}
	}
	if missing <= 0 { // the damage is elsewhere
		failed = nil
	}
	for _, letters := range found {
		slices.SortFunc(letters, func(a, b scannedLetter) int { return cmp.Compare(a.index, b.index) })
	}
	return found, keyed, failed
}
