package drain

import (
	"bytes"
	"maps"
	"slices"
	"time"

	"github.com/weir-agent/weir/drain/internal/pace"
	"github.com/weir-agent/weir/drain/internal/turn"
	"github.com/weir-agent/weir/internal/order"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// Just before a piece is sent, the records that are not the first of their key are taken out of it and held. So the
// rest of the session treats a lane with keys as unordered: it retries, halves and parks as usual.
//
//	a held record                                                      is
//	follows an unfinished record in the window                         held until that one is finished
//	follows a letter that an accepted record has passed                deferred to the store, after that letter
//	follows another letter, which may have been parked in an outage    held, so the backlog stays in the log
//	is the first of its key                                            released into a new piece

// maxGaps limits the finished ranges before a record that is sent. Each held record can leave a gap between two, and
// the cursor stores about 1,400. A restart would resend the records in any further ranges.
const maxGaps = 1000

// keyHold is the state of the keys in a session's window.
type keyHold struct {
	queues  order.Queues[windowRecord]
	blocked map[order.ID]*lane // the keys whose first record in the window is held, and follows a letter
	slot    slot               // of the released pieces; its memory is that of all records that were ever held
	held    int                // records

	deferAt  time.Time // of the next deferral, unless the room is needed
	noRoom   bool      // the store had no room for the last deferral
	unpassed *lane     // a lane with a blocked key that stays in the log, or nil
}

// windowRecord is an unfinished record with a key.
type windowRecord struct {
	held   *heldRecord // nil while a piece has it
	memory int         // its share of keyHold.slot.memory
}

type heldRecord struct {
	record record.Record
	span   wab.Range
	key    order.ID
}

func positionOf(span wab.Range) order.Position { return order.Position(span.From) }

// track adds records to the queues of their keys. It returns those that were not there already.
func (k *keyHold) track(it items) items {
	if it.keys == nil {
		return it
	}
	isNew := make([]bool, it.len())
	for i, key := range it.keys {
		isNew[i] = key == 0 || k.queues.Add(key, positionOf(it.spans[i]), windowRecord{})
	}
	return it.filter(func(i int) bool { return isNew[i] })
}

// full reports whether the held records take all the memory of the window.
func (k *keyHold) full() bool { return k.slot.memory >= windowBytes }

// tooFarAhead reports whether p must wait because of maxGaps.
func (s *session) tooFarAhead(p *piece) bool {
	return p.lane.rule.Keyed() && len(s.finished)-len(s.finished.After(p.spans[0].From)) >= maxGaps
}

// mustWait tells, for each record of a call, whether an earlier record with its key keeps it from being sent.
func (s *session) mustWait(l *lane, it items) []bool {
	waits := make([]bool, it.len())
	inStore := s.drain.parking.keysInStore(l.Lane, it.keys)
	inCall := map[order.ID]int{}
	for i, key := range it.keys {
		if key == 0 {
			continue
		}
		queue, next := s.keys.queues.Of(key), inCall[key]
		isNext := next < len(queue) && queue[next].At == positionOf(it.spans[i])
		waits[i] = inStore[key] || !isNext
		if !waits[i] && l.rule.Call == order.Prefix {
			inCall[key]++
		}
	}
	return waits
}

// holdBack holds the records of p that must wait, if any of its first n must. It reports whether it has replaced p.
func (s *session) holdBack(p *piece, n int) bool {
	foundByScan := !p.spans[0].From.Before(s.read) // it is the first of its key, and the feed has yet to read it
	if p.keys == nil || foundByScan || !slices.Contains(s.mustWait(p.lane, p.slice(0, n)), true) {
		return false
	}
	waits := s.mustWait(p.lane, p.items)
	for i, mustWait := range waits {
		if mustWait {
			s.hold(p.lane, heldRecord{record: p.records[i], span: p.spans[i], key: p.keys[i]})
		}
	}
	s.replace(p, p.part(p.filter(func(i int) bool { return !waits[i] })))
	return true
}

func (s *session) hold(l *lane, r heldRecord) {
	k := &s.keys
	tracked := k.queues.Find(r.key, positionOf(r.span))
	if tracked == nil { // a probe has finished it
		return
	}
	if tracked.memory == 0 {
		r.record.Payload = bytes.Clone(r.record.Payload) // it would otherwise pin the payloads of its batch
		tracked.memory = len(r.record.Payload) + recordOverhead
		k.slot.memory += tracked.memory
	}
	tracked.held = &r
	k.held++
	if isFirst := k.queues.Of(r.key)[0].At == positionOf(r.span); isFirst {
		k.blocked[r.key] = l
	}
}

// finishKeys takes finished records out of their queues, and releases the records that have waited for them.
func (s *session) finishKeys(l *lane, finished items) {
	if finished.keys == nil {
		return
	}
	s.scan = nil // the next record with one of these keys may be beyond the window
	k := &s.keys
	for i, key := range finished.keys {
		was := k.queues.Remove(key, positionOf(finished.spans[i]))
		k.slot.memory -= was.memory
		if was.held != nil { // a probe was a copy of it
			k.held--
			delete(k.blocked, key)
		}
	}
	var next []order.ID
	for _, key := range finished.keys {
		if queue := k.queues.Of(key); len(queue) > 0 && queue[0].Value.held != nil {
			next = append(next, key)
		}
	}
	slices.Sort(next)
	s.release(l, slices.Compact(next))
}

// release takes keys whose first record in the window is held. It releases the records of those that have no letter.
func (s *session) release(l *lane, keys []order.ID) {
	if len(keys) == 0 {
		return
	}
	inStore := s.drain.parking.keysInStore(l.Lane, keys)
	each := 1
	if l.rule.Call == order.Prefix {
		each = max(s.opts.BatchRecords/len(keys), 1)
	}
	var released []*heldRecord
	for _, key := range keys {
		if inStore[key] {
			s.keys.blocked[key] = l
			continue
		}
		delete(s.keys.blocked, key)
		released = append(released, s.keys.take(key, each)...)
	}
	batch := pace.Size{Records: s.opts.BatchRecords, Bytes: s.opts.BatchBytes}
	for it := s.itemsOf(released); it.len() > 0; {
		n := it.fitting(batch)
		s.replace(nil, &piece{items: it.slice(0, n), slot: &s.keys.slot, lane: l})
		it = it.slice(n, it.len())
	}
}

// leading returns up to n held records from the start of a key's queue.
func (k *keyHold) leading(key order.ID, n int) (records []*heldRecord) {
	for _, e := range k.queues.Of(key) {
		if e.Value.held == nil || len(records) == n {
			break
		}
		records = append(records, e.Value.held)
	}
	return records
}

// take is like leading, and the records are no longer held.
func (k *keyHold) take(key order.ID, n int) []*heldRecord {
	records := k.leading(key, n)
	for i := range records {
		k.queues.Of(key)[i].Value.held = nil
	}
	k.held -= len(records)
	return records
}

// itemsOf puts records in the order of the log.
func (s *session) itemsOf(records []*heldRecord) items {
	slices.SortFunc(records, func(a, b *heldRecord) int { return positionOf(a.span).Compare(positionOf(b.span)) })
	it := items{shard: s.shard.number}
	for _, r := range records {
		it.records = append(it.records, r.record)
		it.spans = append(it.spans, r.span)
		it.keys = append(it.keys, r.key)
	}
	return it
}

// tendBlockedKeys follows the table above for the records that follow a letter. It returns when to call it again, or
// the zero time.
func (s *session) tendBlockedKeys(now time.Time) time.Time {
	k := &s.keys
	k.unpassed = nil
	if len(k.blocked) == 0 {
		k.noRoom = false
		return time.Time{}
	}
	var horizon wab.Position
	for _, l := range s.lanes {
		horizon = last(horizon, l.horizon)
	}
	// Only delivery makes gaps. They count as passing, because the horizon does not survive a restart.
	manyGaps := len(s.finished) >= maxGaps/2
	free, passed := map[*lane][]order.ID{}, map[*lane][]order.ID{}
	for key, l := range turn.Sorted(s.drain.turns, maps.All(k.blocked), k.queues.Compare) {
		letter, inStore := s.drain.parking.firstInStore(l.Lane, key)
		switch {
		case !inStore:
			free[l] = append(free[l], key)
		case letter.Before(horizon), manyGaps:
			passed[l] = append(passed[l], key)
		default:
			k.unpassed = l
		}
	}
	for l, keys := range free {
		s.release(l, keys)
	}
	// Each deferral costs two syncs, so a trickle of records is collected for a while.
	roomIsNeeded := manyGaps || k.held >= s.opts.BatchRecords || k.full()
	if roomIsNeeded || !now.Before(k.deferAt) {
		byLane := func(a, b *lane) int { return a.Compare(b.Lane) }
		for l, keys := range turn.Sorted(s.drain.turns, maps.All(passed), byLane) {
			s.deferKeys(l, keys, now)
		}
	}
	return now.Add(bypassInterval)
}

// deferKeys moves up to a batch of the held records of blocked keys to the store, unless another write is under way.
func (s *session) deferKeys(l *lane, keys []order.ID, now time.Time) {
	if len(s.inStage(storing)) > 0 {
		return
	}
	k := &s.keys
	storeRoom := s.roomToDefer()
	room := pace.Size{Records: s.opts.BatchRecords, Bytes: s.opts.BatchBytes}
	var deferred []*heldRecord
	for _, key := range keys {
		n := 0
		for _, r := range k.leading(key, room.Records) {
			storeRoom -= int64(len(r.record.Payload) + letterOverhead)
			if storeRoom < 0 || room.Bytes <= 0 {
				break
			}
			room.Records--
			room.Bytes -= len(r.record.Payload)
			n++
		}
		if n == 0 {
			break
		}
		deferred = append(deferred, k.take(key, n)...)
		delete(k.blocked, key)
	}
	k.noRoom = len(deferred) == 0
	if k.noRoom {
		return
	}
	if wasAll := room.Records > 0 && room.Bytes > 0; wasAll {
		k.deferAt = now.Add(bypassInterval)
	}
	p := &piece{items: s.itemsOf(deferred), slot: &k.slot, lane: l}
	s.replace(nil, p)
	if !s.expire(p, now) {
		s.deferPiece(p, "waits for an earlier record with the same order key", 0, now)
	}
}

// stoppedByStore reports whether other keys wait because the store has no room for the records of blocked keys.
func (s *session) stoppedByStore() bool {
	return s.keys.noRoom && (s.keys.full() || len(s.finished) >= maxGaps)
}
