package drain

import (
	"slices"
	"time"

	"github.com/weir-agent/weir/drain/internal/policy"
	"github.com/weir-agent/weir/wab"
)

// recordOverhead is about the memory that a record in the window needs beside its payload.
const recordOverhead = 200

// window is the part of an origin between the cursor and the feed.
type window struct {
	at       wab.Position // the cursor
	read     wab.Position // the end of the last batch that was admitted
	finished ranges       // at or after the cursor; probes add ranges beyond read
	slots    []*slot      // in log order
	pieces   []*piece     // in the order of their first records
}

// replace replaces p with others, leaving out the empty ones.
func (w *window) replace(p *piece, others ...*piece) {
	if i := slices.Index(w.pieces, p); i >= 0 {
		w.pieces = slices.Delete(w.pieces, i, i+1)
	}
	for _, q := range others {
		if q.len() == 0 {
			continue
		}
		i := len(w.pieces)
		for i > 0 && q.spans[0].From.Before(w.pieces[i-1].spans[0].From) {
			i--
		}
		w.pieces = slices.Insert(w.pieces, i, q)
	}
}

// unfinished returns the records of it that are not finished. It finishes the whole spans of the
// others: a probe or an earlier run may have known less of what follows them.
func (w *window) unfinished(it items) items {
	left := it.without(w.finished)
	if left.len() < it.len() {
		w.finished.add(it.filter(func(i int) bool { return w.finished.has(it.spans[i].From) }).spans...)
	}
	return left
}

// front returns the oldest piece that the endpoint has yet to answer for good, or nil.
func (w *window) front() *piece {
	for _, p := range w.pieces {
		if p.stage < storing {
			return p
		}
	}
	return nil
}

// failedBefore returns how many records ahead of p had failed by the time t.
func (w *window) failedBefore(p *piece, t time.Time) (n int) {
	for _, q := range w.pieces {
		if q == p {
			break
		}
		if q.stage < storing && q.history.First > 0 && !q.failed.After(t) {
			n += q.len()
		}
	}
	return n
}

// canAdmit reports whether the window has space for another batch. Records that only wait for the
// dead-letter store do not count as a batch, but have as much space again.
func (s *session) canAdmit() bool {
	open := map[*slot]bool{}
	var waiting policy.Size
	memory := 0
	for _, p := range s.pieces {
		if p.stage < storing || s.state.Order == policy.Always {
			if !open[p.slot] {
				open[p.slot], memory = true, memory+p.slot.memory
			}
		} else {
			size := p.size()
			waiting.Records, waiting.Bytes = waiting.Records+size.Records, waiting.Bytes+size.Bytes
		}
	}
	n := s.opts.MaxInFlight
	fits := len(open) < n || len(open) < s.gate.width.N() && memory < windowBytes
	return !s.stop.Load() && fits && waiting.Records < n*s.opts.BatchRecords && waiting.Bytes < n*s.opts.BatchBytes
}

// admit adds a batch to the window. Its end becomes a cursor mark before it is first sent.
func (s *session) admit(b batch) {
	skipped := wab.Range{From: s.read, To: b.end}
	if b.len() > 0 {
		skipped.To = b.spans[0].From
	}
	s.finished.add(skipped)
	s.read = last(s.read, b.end)
	if b.earlier > 0 {
		s.worker.meter.update(func(st *ShardStats) { st.FinishedEarlier += uint64(b.earlier) })
	}
	p := &piece{items: s.unfinished(b.items), history: policy.History{Suspect: b.parked}}
	if n := len(s.slots); n > 0 && p.len() == 0 && !s.open(s.slots[n-1]) {
		s.slots[n-1].end = b.end // an empty batch does not use up a mark
		s.slots[n-1].skipped += b.skipped
	} else {
		p.slot = &slot{end: b.end, skipped: b.skipped}
		s.slots = append(s.slots, p.slot)
	}
	if p.len() > 0 {
		p.slot.oldest, p.slot.memory = p.records[0].Appended, p.size().Bytes+p.len()*recordOverhead
		if b.storeEnd {
			p.stage = marking
		}
		s.pieces = append(s.pieces, p)
	}
	s.confirm()
}

// open reports whether any record of b is not finished.
func (w *window) open(b *slot) bool {
	return slices.ContainsFunc(w.pieces, func(p *piece) bool { return p.slot == b })
}

// confirm moves the cursor past the finished records, and tells the origin. The cursor stays behind
// the feed, whose segment could otherwise be recycled under it.
func (s *session) confirm() {
	s.at = last(s.at, first(s.finished.skip(s.at), s.read))
	s.finished = slices.Delete(s.finished, 0, s.finished.after(s.at))
	n, skipped := 0, uint64(0)
	for ; n < len(s.slots) && !s.at.Before(s.slots[n].end); n++ {
		skipped += s.slots[n].skipped
	}
	s.slots = s.slots[n:]
	// The cursor stores only MaxMarks batch ends. Beyond those, adjacent finished batches are merged.
	for i := 0; len(s.slots) > wab.MaxMarks && i+1 < len(s.slots); {
		if s.open(s.slots[i]) || s.open(s.slots[i+1]) {
			i++
			continue
		}
		s.slots[i+1].skipped += s.slots[i].skipped
		s.slots = slices.Delete(s.slots, i, i+1)
		n++
	}
	marks := make([]wab.Position, len(s.slots))
	for i, b := range s.slots {
		marks[i] = b.end
	}
	s.worker.origin.confirm(s.at, marks, s.finished)
	s.worker.meter.update(func(st *ShardStats) {
		st.Batches += uint64(n)
		st.Skipped += skipped
		st.Confirmed, st.Read = s.at, s.read
	})
}

// unexpired returns the records of it that are younger than MaxAge.
func (s *session) unexpired(it items, now time.Time) items {
	limit := now.Add(-s.opts.MaxAge)
	if s.state.Letters || s.opts.MaxAge == 0 || !s.opts.Started.Before(limit) {
		return it
	}
	return it.filter(func(i int) bool { return !it.records[i].Appended.Before(limit) })
}

// expire finishes and counts the records of p that are older than MaxAge, and reports whether there
// were any. The others return to the window as a ready piece.
func (s *session) expire(p *piece, now time.Time) bool {
	kept := s.unexpired(p.items, now)
	if kept.len() == p.len() {
		return false
	}
	var young ranges
	young.add(kept.spans...)
	s.finished.add(p.without(young).spans...)
	s.worker.meter.update(func(st *ShardStats) { st.Expired += uint64(p.len() - kept.len()) })
	s.replace(p, p.part(kept))
	s.confirm()
	return true
}
