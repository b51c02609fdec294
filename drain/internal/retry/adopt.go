package retry

import (
	"sync"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/drain/internal/route"
	"github.com/weir-agent/weir/internal/delivery/order"
	"github.com/weir-agent/weir/sinks"
)

// Expect keeps the queue from stopping until done is called, because a shard is storing the letters of a call that it
// will have the queue adopt. If the queue stopped first, the letters that this call delivers would be sent again.
func (q *Queue) Expect() (done func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.index.expected++
	return sync.OnceFunc(func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		q.index.expected--
		q.worker.Waker.Wake()
	})
}

// Adopt is like Add for the letters of a call in flight. The caller must call Ended.
func (q *Queue) Adopt(of route.Stream, letters []deadletter.Letter, keys []order.ID, now time.Time) *Adopted {
	q.mu.Lock()
	defer q.mu.Unlock()
	x := &q.index
	c := &Adopted{lane: x.laneOf(of, letters[0].Shard), letters: letters, entries: make([]*entry, len(letters))}
	for i := range letters {
		letter := &letters[i]
		w := waitingOf(letter, of.Rule, now)
		if known, isKnown := x.letters[w.ref]; isKnown && !known.Waiting() { // a scan has found it
			continue
		}
		if keys[i] != 0 {
			x.join(c.lane, keys[i], letter, now)
		}
		x.unschedule(w.ref)
		c.entries[i] = x.newEntry(c.lane, w, keys[i], placeOf(letter))
		c.lane.queue.AddTaken(c.entries[i])
	}
	x.adopted = append(x.adopted, c)
	q.worker.Waker.Wake()
	return c
}

// Ended takes the outcomes of an adopted call, or nil if there will be none.
func (q *Queue) Ended(c *Adopted, outcomes []sinks.Outcome) {
	q.mu.Lock()
	defer q.mu.Unlock()
	c.accepted = make([]bool, len(c.entries))
	for i, o := range outcomes {
		c.accepted[i] = o.Verdict == sinks.Delivered
	}
	q.worker.Waker.Wake()
}
