package drain

import (
	"github.com/weir-agent/weir/drain/internal/pace"
	"github.com/weir-agent/weir/internal/order"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab"
)

const (
	// recordOverhead is about the memory that a record in the window needs beside its payload.
	recordOverhead = 200
	// windowChanges limits the changes of stream in the window. Two of them can make a finished range, and
	// the cursor stores about 1,400 ranges. This leaves room for one more batch.
	windowChanges = 1600
)

// usage is what the window holds.
type usage struct {
	batches int // with unanswered records
	active  int // those that are not only waiting for a stalled lane
	memory  int
	changes int
	spare   bool      // some records could be sent if the pace allowed it
	letters pace.Size // of the records that only wait for the dead-letter store
}

// crowded reports whether the window is as large as it may grow.
func (u usage) crowded() bool {
	return u.batches >= wab.MaxMarks || u.memory >= windowBytes || u.changes >= windowChanges
}

func (s *session) usage() (u usage) {
	u.memory = s.keys.slot.memory
	var counted, countedActive *slot // the pieces of a batch are next to each other
	for _, p := range s.pieces {
		if !p.unanswered() && !p.lane.rule.Strict() {
			u.letters.Records += p.len()
			u.letters.Bytes += p.size().Bytes
			continue
		}
		released := p.slot == &s.keys.slot // it is no batch, and lies among the pieces of others
		if p.slot != counted && !released {
			counted = p.slot
			u.batches++
			u.memory += p.slot.memory
			u.changes += p.slot.changes
		}
		if p.lane.stalled {
			continue
		}
		if p.slot != countedActive && !released {
			countedActive = p.slot
			u.active++
		}
		// While a sender waits for its own answer, later batches may have records of other senders.
		waitsForOwn := p.lane.rule.Key == order.Sender && p.lane.calls > 0
		sendable := p.fresh() && !waitsForOwn
		if sendable || p.lane.backoff.Active() {
			u.spare = true
		}
	}
	return u
}

// canAdmit reports whether the window has space for another batch. It has space for MaxInFlight of them, and
// as much again for records on their way to the dead-letter store. It takes more only to have something to send.
func (s *session) canAdmit() bool {
	u, usual := s.usage(), s.opts.MaxInFlight
	storeLags := u.letters.Records >= usual*s.opts.BatchRecords || u.letters.Bytes >= usual*s.opts.BatchBytes
	switch {
	case s.stopping.Load() || storeLags || u.changes >= windowChanges || s.keys.full():
		return false
	case u.batches < usual:
		return true
	case u.crowded():
		return false
	case u.active < usual:
		return true
	}
	return !u.spare && u.active < s.drain.to.mostBatches
}

// admit adds a batch to the window. Its end becomes a cursor mark before it is first sent.
func (s *session) admit(b batch) {
	skipped := wab.Range{From: s.read, To: b.end}
	if b.len() > 0 {
		skipped.To = b.spans[0].From
	}
	s.finishSpans(skipped)
	s.worker.meter.update(func(st *ShardStats) { st.FinishedEarlier += uint64(b.earlier) })

	added := &slot{end: b.end, skipped: b.skipped, changes: b.changes}
	ahead := s.takenAhead(b)
	s.read = last(s.read, b.end)
	for _, part := range b.streams {
		of, records := part.of, part.items
		p := &piece{items: s.keys.track(s.unfinished(records).without(ahead)), slot: added, lane: s.laneOf(of)}
		added.memory += p.size().Bytes + p.len()*recordOverhead
		s.replace(nil, p)
	}
	if b.len() > 0 {
		added.oldest = b.records[0].Appended
	}
	if added.pieces > 0 && b.storeEnd && !s.drain.to.IgnoresBatchKey {
		added.unmarked = true
		s.jobs.cursorDue = true
	}
	if n := len(s.slots); n > 0 && added.pieces == 0 && s.slots[n-1].pieces == 0 {
		s.slots[n-1].end = b.end // an empty batch does not use up a mark
		s.slots[n-1].skipped += b.skipped
		return
	}
	s.slots = append(s.slots, added)
}

// takenAhead returns the records that admitAhead has added. For those of b, it finishes what the feed has
// skipped after them.
func (s *session) takenAhead(b batch) (ahead tally.Ranges) {
	for _, p := range s.pieces {
		own := p.spans[0]
		if own.From.Before(s.read) {
			continue
		}
		ahead.Add(own)
		if inBatch := tally.Ranges(b.spans); inBatch.Has(own.From) {
			s.finishSpans(wab.Range{From: own.To, To: inBatch.Skip(own.From)})
		}
	}
	return ahead
}
