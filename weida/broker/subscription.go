package broker

import (
	"cmp"
	"slices"

	"github.com/weir-agent/weir/weida/wire"
)

// ConsumerID identifies a consumer's connection.
type ConsumerID uint64

// Key identifies a subscription.
type Key struct {
	Consumer ConsumerID
	Filter   string
}

func compareKeys(a, b Key) int {
	return cmp.Or(cmp.Compare(a.Consumer, b.Consumer), cmp.Compare(a.Filter, b.Filter))
}

type subscription struct {
	key       Key
	limit     uint64 // credit: total deliveries allowed
	delivered uint64
	unsettled []*entry // entries in state assigned or out
	failed    bool     // a write has failed since the last scan
	batches   bool     // the consumer is a hub
	silent    bool     // the consumer is not responding
	scannedTo Seq      // no ready message up to here matches the filter
	readTo    Seq      // no cold message up to here matches the filter; at least scannedTo
	starved   bool     // the last scan stopped at readTo
	unsent    int      // bytes of bodies that are assigned and not yet written

	dueTo       uint64 // no due message up to this number matches the filter
	gotRetry    bool   // its latest delivery was of a due message
	hasReturned bool   // one of its deliveries has failed
	prefetches  bool   // it has had credit for more than one message at a time
	awaited     uint64 // the entry.number of a delivery whose report a grant has overtaken
	reports     uint64 // how many transfers it has settled or returned
	progress
}

func (s *subscription) raiseCredit(limit uint64) {
	s.limit = limit
	if limit-s.delivered > 1 {
		s.prefetches = true
	}
}

type grant struct {
	key   Key
	limit uint64
}

func (q *Queue) find(key Key) (int, bool) {
	return slices.BinarySearchFunc(q.subs, key, func(s *subscription, k Key) int { return compareKeys(s.key, k) })
}

// Subscribe creates a subscription unless it exists. It has no credit unless a grant arrived
// earlier. Subscribe fails with wire.ErrFilter or ErrSubscriptions.
func (q *Queue) Subscribe(key Key) error {
	if err := wire.CheckFilter(key.Filter); err != nil {
		return err
	}
	i, exists := q.find(key)
	if exists {
		return nil
	}
	if len(q.subs) >= MaxSubscriptions {
		return ErrSubscriptions
	}
	s := &subscription{key: key}
	if q.cold == 0 {
		s.readTo = allRead
	}
	q.subs = slices.Insert(q.subs, i, s)
	if h := q.findHeld(key); h >= 0 {
		s.raiseCredit(q.held[h].limit)
		q.held = slices.Delete(q.held, h, h+1)
		q.scan()
	}
	return nil
}

func (q *Queue) findHeld(key Key) int {
	return slices.IndexFunc(q.held, func(g grant) bool { return g.key == key })
}

// Grant raises the credit of a subscription to limit deliveries in total; a lower limit changes
// nothing. A grant that arrives before its subscription is kept; beyond HeldGrants the oldest is
// dropped. See docs/weida/protocol.md, "Credit".
func (q *Queue) Grant(key Key, limit uint64) {
	if i, exists := q.find(key); exists {
		if limit > q.subs[i].limit {
			q.subs[i].raiseCredit(limit)
			q.scan()
		}
		return
	}
	if h := q.findHeld(key); h >= 0 {
		q.held[h].limit = max(q.held[h].limit, limit)
		return
	}
	if len(q.held) == HeldGrants {
		q.held = slices.Delete(q.held, 0, 1)
	}
	q.held = append(q.held, grant{key, limit})
}

// Unsubscribe ends a subscription and requeues its unsettled deliveries.
func (q *Queue) Unsubscribe(key Key) { q.drop(func(k Key) bool { return k == key }) }

// Close ends all subscriptions of a consumer, as Unsubscribe does.
func (q *Queue) Close(c ConsumerID) { q.drop(func(k Key) bool { return k.Consumer == c }) }

func (q *Queue) drop(match func(Key) bool) {
	q.held = slices.DeleteFunc(q.held, func(g grant) bool { return match(g.key) })
	var back []*entry
	ended := 0
	q.subs = slices.DeleteFunc(q.subs, func(s *subscription) bool {
		if match(s.key) {
			ended++
			back = append(back, s.unsettled...)
			return true
		}
		return false
	})
	if ended == 0 {
		return
	}
	slices.SortFunc(back, func(a, b *entry) int { return cmp.Compare(a.seq, b.seq) })
	for _, e := range back {
		if e.state == assigned {
			e.unassign() // Done puts it back
		} else {
			q.requeue(e)
		}
	}
	q.scan()
}

// Delivered returns the number of deliveries to a subscription, and whether it exists.
func (q *Queue) Delivered(key Key) (uint64, bool) {
	i, exists := q.find(key)
	if !exists {
		return 0, false
	}
	return q.subs[i].delivered, true
}

// setSilent stops or resumes new deliveries to a consumer. It keeps its unsettled ones.
func (q *Queue) setSilent(c ConsumerID, silent bool) {
	for _, s := range q.subs {
		if s.key.Consumer == c {
			s.silent = silent
		}
	}
	q.scan()
}

func (q *Queue) eligible(s *subscription) bool {
	return !s.failed && !s.silent && s.delivered < s.limit && len(s.unsettled) < q.window(s) &&
		s.unsent <= q.config.CacheBytes/2
}

// scan re-enables subscriptions whose writes failed, and calls deliver.
func (q *Queue) scan() {
	for _, s := range q.subs {
		s.failed = false
	}
	q.deliver()
}

const (
	// maxScan limits the messages that one call of deliver matches against filters, and
	// maxScanPerTurn limits those for one subscription before the next gets its turn. This keeps a
	// filter that matches nothing in a long queue from delaying other work.
	maxScan        = 8192
	maxScanPerTurn = 256
)

// deliver assigns messages to eligible subscriptions, round robin. If it stops at maxScan, Work
// returns true and the next Done resumes it.
func (q *Queue) deliver() {
	if q.paused || len(q.subs) == 0 {
		q.more = false
		return
	}
	from := q.last
	if q.more {
		from = q.resume
	}
	i, exists := q.find(from)
	if exists {
		i++
	}
	q.more = false
	total := 0
	for idle := 0; idle < len(q.subs); i++ {
		s := q.subs[i%len(q.subs)]
		e, scanned := q.nextFor(s)
		if total += scanned + 1; scanned > 0 {
			idle = 0
		} else {
			idle++
		}
		if e != nil {
			q.assign(e, s)
		}
		if total >= maxScan && idle < len(q.subs) {
			q.more, q.resume = true, s.key
			return
		}
	}
}

// nextReady returns the oldest ready message for s, or nil, and the number of messages it
// examined. The next call resumes after them.
func (q *Queue) nextReady(s *subscription) (found *entry, scanned int) {
	i, _ := slices.BinarySearchFunc(q.all, s.scannedTo+1,
		func(e *entry, seq Seq) int { return cmp.Compare(e.seq, seq) })
	for _, e := range q.all[i:] {
		if e.state == pending || e.seq > s.readTo { // pending entries are always last
			break
		}
		if scanned == maxScanPerTurn {
			return nil, scanned
		}
		scanned++
		// e is either skipped or about to be assigned. putBack rewinds scannedTo if e is requeued.
		s.scannedTo = e.seq
		if e.state == ready && wire.Match(s.key.Filter, e.message.Topic) {
			return e, scanned
		}
	}
	if s.readTo != allRead {
		s.starved, q.hungry = true, true
	}
	return nil, scanned
}

func (q *Queue) assign(e *entry, s *subscription) {
	s.gotRetry = e.state == due
	q.setState(e, assigned)
	q.assignments++
	e.number = q.assignments
	e.sub = s
	e.attempts++
	s.delivered++
	if q.backlog != nil {
		e.unsent = len(e.message.Body)
		s.unsent += e.unsent
	}
	e.slot = len(s.unsettled)
	s.unsettled = append(s.unsettled, e)
	q.last = s.key
	q.ops = append(q.ops, Op{Kind: OpAttempt, Seq: e.seq, Attempt: e.counted()})
}
