package retry

import (
	"context"
	"sync"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/drain/internal/pace"
	"github.com/weir-agent/weir/drain/internal/route"
	"github.com/weir-agent/weir/drain/internal/send"
	"github.com/weir-agent/weir/internal/order"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// Queue is the retry queue of one sink. It is safe for concurrent use, and only Run does I/O.
type Queue struct {
	store  *deadletter.Store
	sender *send.Sender
	worker send.Worker

	mu    sync.Mutex
	index index
}

// New returns a queue that is empty and not Loaded until Run has scanned the store.
func New(store *deadletter.Store, sender *send.Sender, w send.Worker) *Queue {
	q := &Queue{store: store, sender: sender, worker: w, index: index{keys: sender.Router.Keys, capacity: maxScheduled}}
	q.reset()
	return q
}

func (q *Queue) reset() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.index.reset()
}

// Run sends letters until ctx is done. It returns wab.ErrClosed if the store is closed before. After a panic, it may
// be called again.
func (q *Queue) Run(ctx context.Context, shards Shards, reporter Reporter) error {
	loop := send.NewLoop(ctx, q.sender, q.worker)
	defer q.reset()
	defer loop.Close()

	keys := &keyOrder{index: &q.index, store: q.store, shards: shards, sender: q.sender}
	d := &disk{
		store: q.store, index: &q.index, keys: keys, loop: loop, sender: q.sender, shards: shards, reporter: reporter,
		scanAt: time.Now(),
	}
	w := &worker{index: &q.index, keys: keys, disk: d, loop: loop, sender: q.sender, shards: shards, reporter: reporter}
	ofWatcher := q.sender.Turns.Join()
	loop.Go(func() { d.watchRequeues(ofWatcher) })
	loop.Run(send.Task{Step: w.step, Lock: &q.mu})
	if d.closed {
		return wab.ErrClosed
	}
	return nil
}

// Add takes over letters that a shard has stored. keys is as in source.List.
func (q *Queue) Add(of route.Stream, letters []deadletter.Letter, keys []order.ID, now time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.index.add(of, letters, keys, now)
	q.worker.Waker.Wake()
}

// Accepted notes an accepted request of a shard. wasRejected says that the endpoint had rejected it before, and flaky
// that many requests fail at random.
func (q *Queue) Accepted(id pace.Lane, v send.Result, wasRejected, flaky bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	l := q.index.lane(id)
	l.flaky = flaky
	q.index.accepted(l, successOf(v))
	if wasRejected {
		q.index.doubt.Raise(v.Ended)
	}
	if wasRejected || len(q.index.letters) > 0 {
		q.worker.Waker.Wake()
	}
}

// RetryNow ends the pause of every lane and every letter, except for a Retry-After.
func (q *Queue) RetryNow(now time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, l := range q.index.lanes {
		l.hurry(now)
	}
	q.worker.Waker.Wake()
}

// Loaded reports whether the queue knows the letters of earlier runs.
func (q *Queue) Loaded() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.index.loaded
}

// Mistakes returns how many records of a lane were parked and then accepted.
func (q *Queue) Mistakes(id pace.Lane) int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.index.lane(id).mistakes
}

// Blocks reports whether a lane may have spilled records that later ones must not overtake.
func (q *Queue) Blocks(id pace.Lane) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return !q.index.loaded || q.index.lane(id).queue.InOrder()
}

// Health returns how the letters of a lane are doing.
func (q *Queue) Health(id pace.Lane) send.Health {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.index.lane(id).health()
}

// KeysInStore returns those of the keys that have a key queue.
func (q *Queue) KeysInStore(id pace.Lane, keys []order.ID) (inStore map[order.ID]bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	queues := &q.index.lane(id).byKey
	if queues.Len() == 0 {
		return nil
	}
	inStore = map[order.ID]bool{}
	for _, key := range keys {
		if len(queues.Of(key)) > 0 {
			inStore[key] = true
		}
	}
	return inStore
}

// FirstInStore returns the position of the first letter of a key, if it has a key queue.
func (q *Queue) FirstInStore(id pace.Lane, key order.ID) (wab.Position, bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	queue := q.index.lane(id).byKey.Of(key)
	if len(queue) == 0 {
		return wab.Position{}, false
	}
	return wab.Position(queue[0].At), true
}

// KeyStatus describes the letters of one key.
type KeyStatus struct {
	Shard   int
	Letters int
	// Stuck says that the first letter has failed. The other fields describe it then.
	Stuck  bool
	Key    string
	ID     record.ID
	Reason string
	Status int
	Final  bool
}

// VisitKeys calls visit for each key with letters, in no order. visit must not call the queue.
func (q *Queue) VisitKeys(visit func(KeyStatus)) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, l := range q.index.lanes {
		for _, queue := range l.byKey.All() {
			head := &queue[0].Value
			status := KeyStatus{Shard: l.Shard, Letters: len(queue), ID: head.id, Final: head.state == final}
			if f := head.failure; f != nil {
				status.Stuck = true
				status.Key = f.key
				status.Reason = f.reason
				status.Status = f.status
			}
			visit(status)
		}
	}
}
