package broker

import (
	"cmp"
	"container/heap"
	"slices"
	"time"

	"github.com/weir-agent/weir/weida/wire"
)

// maxReturned is the number of returned messages at which a subscription that has returned one gets
// only retries. Each has an entry, so a consumer that fails everything would otherwise move the whole
// backlog into memory.
const maxReturned = 1 << 15

// A consumer with a credit of 1 waits for a failed message through orderedFailures delays, if each is shorter than
// orderedDelay. That takes about a minute with the daemon's defaults, so a brief failure keeps the order, and a
// message that always fails does not stop the queue.
const (
	orderedFailures = 6
	orderedDelay    = time.Minute
)

// retries holds the messages whose last attempt failed. Each is first delayed, and then due until a
// subscription takes it.
type retries struct {
	delays  delayHeap
	due     []dueEntry // sorted by number; some are stale
	lastDue uint64
}

// dueEntry is a place in the line of due messages.
type dueEntry struct {
	number uint64
	entry  *entry
}

// stale reports whether the message has left this place.
func (d dueEntry) stale() bool { return d.entry.state != due || d.entry.number != d.number }

// retryDelay returns how long a message waits after that many failed attempts.
func (c Config) retryDelay(failures uint64) time.Duration {
	delay := c.RetryDelay
	for ; failures > 1 && delay < c.MaxRetryDelay; failures-- {
		delay += min(delay, c.MaxRetryDelay-delay)
	}
	return delay
}

// retryLater is putBack for a message whose attempt has failed.
func (q *Queue) retryLater(e *entry) {
	if q.clock == nil || q.config.RetryDelay == 0 || q.outOfAttempts(e) {
		q.putBack(e)
		return
	}
	q.setState(e, delayed)
	q.limitUnsettled(e)
	heap.Push(&q.delays, delayedEntry{q.clock().Add(q.config.retryDelay(e.counted())), e})
}

// nextRetry returns when endDelays has work, if it ever has.
func (q *Queue) nextRetry() (time.Time, bool) {
	if len(q.delays) == 0 {
		return time.Time{}, false
	}
	return q.delays[0].until, true
}

// endDelays offers the messages that have waited long enough.
func (q *Queue) endDelays() {
	if len(q.due) > 2*q.count[due] {
		q.due = slices.DeleteFunc(q.due, dueEntry.stale)
	}
	now := q.clock()
	for len(q.delays) > 0 && !q.delays[0].until.After(now) {
		e := q.delays[0].entry
		q.setState(e, due)
		q.lastDue++
		e.number = q.lastDue
		q.due = append(q.due, dueEntry{e.number, e})
	}
	q.scan()
}

// nextFor returns the message that s gets next, or nil, and the number of messages it examined.
// Retries and other messages take turns, so that neither kind can use up a consumer's time.
func (q *Queue) nextFor(s *subscription) (found *entry, scanned int) {
	s.starved = false
	if !q.eligible(s) || s.awaitsReport() || q.awaitsPredecessor() {
		return nil, 0
	}
	returned := q.count[delayed] + q.count[due]
	if returned == 0 {
		return q.nextReady(s)
	}
	retry := q.firstDue(s)
	tooMany := s.hasReturned && returned >= maxReturned
	retryHasTurn := retry != nil && !s.gotRetry
	keepsOrder := q.keepsOrder(s)
	if !tooMany && !retryHasTurn && !keepsOrder {
		found, scanned = q.nextReady(s)
		if scanned > 0 || s.starved {
			return found, scanned
		}
	}
	if retry == nil {
		return nil, 0
	}
	return retry, 1
}

// awaitsPredecessor reports whether the only subscription of a strictly ordered queue, which has nothing unsettled,
// must wait for a message that was assigned to an ended one. That message returns once its attempt is stored.
func (q *Queue) awaitsPredecessor() bool {
	return q.config.MaxUnsettled == 1 && len(q.subs) == 1 && q.count[assigned] > 0
}

// firstDue returns the message for s that has been due the longest, or nil.
func (q *Queue) firstDue(s *subscription) *entry {
	i, _ := slices.BinarySearchFunc(q.due, s.dueTo+1,
		func(d dueEntry, number uint64) int { return cmp.Compare(d.number, number) })
	for _, d := range q.due[i:] {
		if !d.stale() && wire.Match(s.key.Filter, d.entry.message.Topic) {
			return d.entry
		}
		s.dueTo = d.number
	}
	return nil
}

// keepsOrder reports whether s must wait for a failed message before it gets a later one. That needs a consumer
// that shares its filter with nobody, and takes one message at a time:
//
//	because of                it waits
//	Config.MaxUnsettled of 1  until the message is settled or dead
//	its own credit of 1       through the first short delays, but not while another failed message has been passed
func (q *Queue) keepsOrder(s *subscription) bool {
	strict := q.config.MaxUnsettled == 1
	if s.prefetches && !strict {
		return false
	}
	shares := func(other *subscription) bool { return other != s && other.key.Filter == s.key.Filter }
	if slices.ContainsFunc(q.subs, shares) {
		return false
	}
	var first *entry
	for e := range q.returned {
		if !wire.Match(s.key.Filter, e.message.Topic) {
			continue
		}
		if strict {
			return true
		}
		if first != nil { // one of the two has been passed already
			return false
		}
		first = e
	}
	if first == nil {
		return false
	}
	failures := first.counted()
	return failures <= orderedFailures && q.config.retryDelay(failures) < orderedDelay
}

// returned yields the messages that are delayed or due.
func (q *Queue) returned(yield func(*entry) bool) {
	for _, d := range q.delays {
		if !yield(d.entry) {
			return
		}
	}
	for _, d := range q.due {
		if !d.stale() && !yield(d.entry) {
			return
		}
	}
}

type delayedEntry struct {
	until time.Time
	entry *entry
}

// delayHeap is a heap.Interface of the delayed messages. It keeps the index of each in entry.slot.
type delayHeap []delayedEntry

func (h delayHeap) Len() int { return len(h) }

func (h delayHeap) Less(i, j int) bool {
	return cmp.Or(h[i].until.Compare(h[j].until), cmp.Compare(h[i].entry.seq, h[j].entry.seq)) < 0
}

func (h delayHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].entry.slot = i
	h[j].entry.slot = j
}

func (h *delayHeap) Push(x any) {
	d := x.(delayedEntry)
	d.entry.slot = len(*h)
	*h = append(*h, d)
}

func (h *delayHeap) Pop() any {
	end := len(*h) - 1
	last := (*h)[end]
	*h = slices.Delete(*h, end, end+1)
	return last
}
