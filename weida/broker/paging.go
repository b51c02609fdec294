package broker

import (
	"cmp"
	"math"
	"slices"

	"github.com/weir-agent/weir/weida/wire"
)

const (
	// allRead is subscription.readTo if no cold message matches the filter.
	allRead Seq = math.MaxUint64
	// maxDead is the number of waiting dead letters at which a paged queue stops delivering, because each
	// has an entry.
	maxDead = 1 << 16
	// excusedOnLoad is how many of a loaded message's attempts do not count. An attempt is stored before it
	// is made, so the last one may never have begun.
	excusedOnLoad = 1
)

// paging is the state of a queue whose messages stay in a Backlog. A message is in one of three forms:
//
//	cold      ready, and without an entry; only the backlog knows it
//	whole     it has an entry, with the body
//	bodyless  it has an entry, and whoever sends it reads the body from the backlog
//
// A stored message turns cold unless a subscription will soon take it. It turns whole when a subscription
// has had all earlier ones that match. Once attempted it keeps its entry, because the store does not know
// which attempts are excused, but may lose its body. No subscription gets a message beyond its readTo, so
// paging changes no order.
type paging struct {
	backlog Backlog // nil if all messages are whole
	cold    int
	coldTo  Seq    // no cold message is beyond it
	lost    uint64 // Summary.Lost at the last recount
	hungry  bool   // a subscription may be starved
	reading bool   // the read that wanted asked for is in progress, or has failed and will be retried
	turn    int    // index of the subscription that wanted tries first
}

// resumeQueue returns a queue whose messages are all cold.
func resumeQueue(c Config, b Backlog) (*Queue, error) {
	sum := b.Summary()
	q, err := NewQueue(c, State{Next: sum.Next})
	if err != nil {
		return nil, err
	}
	for seq, id := range b.IDs() {
		q.ids.add(id, seq)
	}
	q.bytes, q.paging = sum.Bytes, paging{backlog: b, cold: sum.Messages, coldTo: q.next - 1, lost: sum.Lost}
	return q, nil
}

// summary returns the totals of the backlog, which are zero if there is none.
func (q *Queue) summary() Summary {
	if q.backlog == nil {
		return Summary{}
	}
	return q.backlog.Summary()
}

// memory returns about what the messages in a state take.
func (q *Queue) memory(s state) int { return q.bodies[s] + q.count[s]*MessageCharge }

// storeIsBehind reports whether so much waits to be stored that messages without a confirm should wait.
func (q *Queue) storeIsBehind() bool {
	return q.backlog != nil && q.memory(pending) > q.config.CacheBytes
}

// worthKeeping reports whether a message that has just been stored stays whole.
func (q *Queue) worthKeeping(e *entry) bool {
	return q.memory(ready)-e.message.charge() <= q.config.CacheBytes && q.count[dead] < maxDead &&
		slices.ContainsFunc(q.subs, func(s *subscription) bool {
			return s.readTo >= e.seq && wire.Match(s.key.Filter, e.message.Topic)
		})
}

// pageOut makes a ready message cold.
func (q *Queue) pageOut(e *entry) {
	for _, s := range q.subs {
		if s.readTo >= e.seq && wire.Match(s.key.Filter, e.message.Topic) {
			s.readTo, s.scannedTo = e.seq-1, min(s.scannedTo, e.seq-1)
		}
	}
	q.cold, q.coldTo = q.cold+1, max(q.coldTo, e.seq)
	q.forget(e)
}

func (q *Queue) dropBody(e *entry) {
	if n := len(e.message.Body); n > 0 {
		q.bodies[e.state] -= n
		e.message = e.message.withoutBody()
	}
}

// limitUnsettled drops the body of a message that has been delivered if those hold too much.
func (q *Queue) limitUnsettled(e *entry) {
	held := q.bodies[out] + q.bodies[delayed] + q.bodies[due] + q.bodies[dead]
	if q.backlog != nil && held > q.config.CacheBytes {
		q.dropBody(e)
	}
}

// written records that a delivery's body has left.
func (q *Queue) written(d Delivery) {
	e := q.bySeq.Get(d.Seq)
	if !q.outstanding(d) || e.sub == nil || e.unsent == 0 {
		return
	}
	s, was := e.sub, q.eligible(e.sub)
	s.unsent, e.unsent = s.unsent-e.unsent, 0
	if !was && q.eligible(s) {
		q.deliver()
	}
}

// wanted returns where to read the backlog for a starved subscription, if there is one. They take turns.
// The caller passes the result to pageIn before the next Step, or calls retryRead later.
func (q *Queue) wanted() (after Seq, ok bool) {
	hungry := q.hungry
	if q.hungry = false; !hungry || q.reading || q.paused || q.count[dead] >= maxDead {
		return 0, false
	}
	for range q.subs {
		q.turn = (q.turn + 1) % len(q.subs)
		if s := q.subs[q.turn]; s.starved && s.readTo != allRead && q.eligible(s) {
			q.reading = true
			return s.readTo, true
		}
	}
	return 0, false
}

// retryRead ends the pause after a failed read.
func (q *Queue) retryRead() {
	q.reading = false
	q.scan()
}

// pageIn takes the result of Backlog.Read(after). It keeps the messages that match a subscription which
// has had all earlier ones.
func (q *Queue) pageIn(after Seq, read []Stored) {
	q.reading = false
	q.recount()
	if q.memory(ready) > q.config.CacheBytes {
		q.shed()
	}
	upTo := allRead
	if n := len(read); n > 0 && read[n-1].Seq < q.coldTo {
		upTo = read[n-1].Seq
	}
	filters := map[string]bool{}
	for _, s := range q.subs {
		if after <= s.readTo && s.readTo < upTo {
			s.readTo, filters[s.key.Filter] = upTo, true
		}
	}
	q.dropGone()
	settling, matches, sorted := q.settling(), map[string]bool{}, len(q.all)
	for _, m := range read {
		match, known := matches[m.Message.Topic]
		if !known {
			for filter := range filters {
				match = match || wire.Match(filter, m.Message.Topic)
			}
			matches[m.Message.Topic] = match
		}
		if _, settled := settling[m.Seq]; !match || settled || q.bySeq.Get(m.Seq) != nil || !q.backlog.Has(m.Seq) {
			continue
		}
		q.putBack(q.warm(m))
	}
	q.sortFrom(sorted)
	q.deliver()
}

// warm gives a cold message an entry at the end of q.all. The caller sets its state, and calls sortFrom.
func (q *Queue) warm(m Stored) *entry {
	e := &entry{seq: m.Seq, message: m.Message, attempts: m.Attempts, excused: min(excusedOnLoad, m.Attempts)}
	q.all = append(q.all, e)
	q.cold--
	q.track(e)
	return e
}

// sortFrom sorts q.all, whose parts before and from the index sorted are each in order.
func (q *Queue) sortFrom(sorted int) {
	if 0 < sorted && sorted < len(q.all) && q.all[sorted].seq < q.all[sorted-1].seq {
		slices.SortFunc(q.all, func(a, b *entry) int { return cmp.Compare(a.seq, b.seq) })
	}
}

// shed frees the memory of all ready messages.
func (q *Queue) shed() {
	for _, e := range slices.Clone(q.all) {
		switch {
		case e.state != ready:
		case e.attempts == 0:
			q.pageOut(e)
		default:
			q.dropBody(e)
		}
	}
}

// settling returns the charges of the settled messages that the backlog may still have.
func (q *Queue) settling() map[Seq]int {
	all := map[Seq]int{}
	for _, ops := range [][]Op{q.retryOps, q.inFlight, q.ops} {
		for _, op := range ops {
			if op.Kind == OpSettle {
				all[op.Seq] = op.Charge
			}
		}
	}
	return all
}

// isCold reports whether a message without an entry is in the queue.
func (q *Queue) isCold(seq Seq) bool {
	if q.backlog == nil || !q.backlog.Has(seq) {
		return false
	}
	_, settled := q.settling()[seq]
	return !settled
}

// recount corrects the totals if the backlog has lost messages.
func (q *Queue) recount() {
	if q.backlog == nil || len(q.inFlight) > 0 {
		return
	}
	for sum := q.backlog.Summary(); sum.Lost != q.lost; sum = q.backlog.Summary() {
		q.lost, q.cold, q.bytes = sum.Lost, sum.Messages, sum.Bytes
		for seq, e := range q.bySeq.All() {
			if q.backlog.Has(seq) {
				q.cold--
			} else {
				q.bytes += e.message.charge()
			}
		}
		for seq, charge := range q.settling() {
			if q.backlog.Has(seq) {
				q.cold, q.bytes = q.cold-1, q.bytes-charge
			}
		}
	}
}
