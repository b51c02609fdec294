package zmq

import (
	"sync"

	"github.com/weir-agent/weir/weida/zmq/internal/zmtp"
)

// The socket's mutex guards everything in this file.

// event wakes the goroutines that wait for a change. Unlike sync.Cond, it can be selected beside a context.
type event struct {
	fired chan struct{} // nil while nobody waits
}

func (e *event) next() <-chan struct{} {
	if e.fired == nil {
		e.fired = make(chan struct{})
	}
	return e.fired
}

func (e *event) fire() {
	if e.fired != nil {
		close(e.fired)
		e.fired = nil
	}
}

// fifo is a queue in a ring that grows.
type fifo[T any] struct {
	ring   []T // its length is 0 or a power of two
	head   int
	length int
}

func (q *fifo[T]) push(item T) {
	if q.length == len(q.ring) {
		larger := make([]T, max(4, 2*len(q.ring)))
		moved := copy(larger, q.ring[q.head:])
		copy(larger[moved:], q.ring[:q.head])
		q.ring = larger
		q.head = 0
	}
	*q.at(q.length) = item
	q.length++
}

func (q *fifo[T]) pop() T {
	var zero T
	item := *q.at(0)
	*q.at(0) = zero
	q.head = (q.head + 1) & (len(q.ring) - 1)
	q.length--
	return item
}

func (q *fifo[T]) at(i int) *T {
	return &q.ring[(q.head+i)&(len(q.ring)-1)]
}

// delivery is a received message.
type delivery struct {
	frames [][]byte
	from   *pipe
}

// inbox has the messages from one peer that the application has not received. It outlasts the connection.
type inbox struct {
	fifo[delivery]
	drained event // it has become half empty, or empty
}

const (
	// batchBytes is the size from which a batch takes no more messages.
	batchBytes = 256 << 10
	// maxPooledBytes keeps the buffer of an unusually large message from being reused.
	maxPooledBytes = 4 << 20
)

// batch is whole messages, encoded, for one write.
type batch struct {
	frames   []byte
	messages int
}

// outbox has the messages for one peer that have not been written.
type outbox struct {
	batches  fifo[*batch]
	messages int
	pool     *sync.Pool // of empty batches
	filled   event
}

func (o *outbox) addMessage(envelope, frames [][]byte) {
	b := o.openBatch()
	b.frames = zmtp.AppendMessage(b.frames, envelope, frames)
	b.messages++
	o.messages++
	o.filled.fire()
}

// addFrames adds encoded frames that do not count as a message.
func (o *outbox) addFrames(frames []byte) {
	b := o.openBatch()
	b.frames = append(b.frames, frames...)
	o.filled.fire()
}

func (o *outbox) openBatch() *batch {
	if o.batches.length > 0 {
		last := *o.batches.at(o.batches.length - 1)
		if len(last.frames) < batchBytes {
			return last
		}
	}
	b := o.newBatch()
	o.batches.push(b)
	return b
}

func (o *outbox) newBatch() *batch {
	if b, ok := o.pool.Get().(*batch); ok {
		return b
	}
	return new(batch)
}

func (o *outbox) take() *batch {
	b := o.batches.pop()
	o.messages -= b.messages
	return b
}

// recycle takes back a batch that has been written. It does not need the mutex.
func (o *outbox) recycle(b *batch) {
	if cap(b.frames) <= maxPooledBytes {
		*b = batch{frames: b.frames[:0]}
		o.pool.Put(b)
	}
}
