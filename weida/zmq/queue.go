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

	shared      []sharedMessage
	sharedBytes int
}

// sharedMessage is an encoded message that the batches of several peers refer to. Nobody changes it.
type sharedMessage struct {
	frames []byte
	offset int // its place among the batch's own frames
}

// parts returns the batch's own frames and its shared messages, in the order of sending.
func (b *batch) parts() [][]byte {
	parts := make([][]byte, 0, len(b.shared)+1)
	start := 0
	for _, m := range b.shared {
		if m.offset > start {
			parts = append(parts, b.frames[start:m.offset])
			start = m.offset
		}
		parts = append(parts, m.frames)
	}
	if len(b.frames) > start {
		parts = append(parts, b.frames[start:])
	}
	return parts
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

// addShared adds an encoded message without copying it.
func (o *outbox) addShared(frames []byte) {
	b := o.openBatch()
	b.shared = append(b.shared, sharedMessage{frames: frames, offset: len(b.frames)})
	b.sharedBytes += len(frames)
	b.messages++
	o.messages++
	o.filled.fire()
}

// discard empties the outbox, and returns the number of messages that it had.
func (o *outbox) discard() int {
	messages := o.messages
	o.batches = fifo[*batch]{}
	o.messages = 0
	return messages
}

// takeOver moves the messages of another outbox to this one.
func (o *outbox) takeOver(other *outbox) {
	for other.batches.length > 0 {
		b := other.take()
		o.batches.push(b)
		o.messages += b.messages
	}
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
		if len(last.frames)+last.sharedBytes < batchBytes {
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
		clear(b.shared)
		*b = batch{frames: b.frames[:0], shared: b.shared[:0]}
		o.pool.Put(b)
	}
}
