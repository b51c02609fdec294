package queue

import (
	"sync"

	"github.com/weir-agent/weir/weida"
)

// Delivery is a message that a Consumer has received. The caller owns its Body.
//
// Any goroutine may call Ack, Requeue or Reject, and only the first call counts. They do not wait for the
// broker. If the connection is lost before the answer arrives, the message is delivered again.
type Delivery struct {
	Message
	// Attempt counts the deliveries of the message from 1. A higher value marks a possible duplicate.
	Attempt uint64

	from     *subscription
	reporter *weida.Reporter
	size     uint64 // of the body as received, since the caller may change Body
	answered sync.Once
}

// Ack tells the queue that the message is processed, which removes it.
func (d *Delivery) Ack() {
	d.answer(func() {
		d.reporter.Report(weida.LevelProcessed, d.size)
		d.reporter.Finish()
	})
}

// Requeue asks for another delivery after the queue's retry delay. It counts towards max_attempts.
func (d *Delivery) Requeue() { d.answer(d.reporter.Finish) }

// Reject moves the message to the dead-letter queue without further attempts. If the queue has no
// dead-letter queue, Reject acts as Requeue: only Ack discards a message.
func (d *Delivery) Reject() { d.answer(d.reporter.Reject) }

func (d *Delivery) answer(report func()) {
	d.answered.Do(func() {
		report()
		d.from.inProgress.Add(-1)
		d.from.count(0, 1)
	})
}
