// Package broker implements weida's message broker: the queue state machine, the Store interface,
// and a server that exposes queues on a listener.
//
// A Broker accepts one-way transfers and exchanges at the path of each queue, and delivers the
// messages to subscribers that have granted credit (docs/weida/protocol.md, "Queues"). Each queue
// has a byte limit, which includes bodies that are still being read. With a PagedStore the messages
// stay in the store, and memory holds those about to be delivered. Queues do not delay each other, and a
// stalled consumer does not delay other consumers.
//
// A Queue does no I/O, has no clock and starts no goroutines. The caller feeds it events (Admit,
// Subscribe, Grant, Settle, Requeue, …). Step returns the changes to store, and Done returns the
// effects (confirms, refusals, deliveries, dead letters) to carry out once they are stored:
//
//	for q.Work() {
//		effects := q.Done(store.Append(q.Step()))
//		…
//	}
//
// A confirm is never a false confirm: a message is confirmed only after Append has succeeded for
// it. A confirmed message leaves the queue only when it is settled or the dead-letter queue accepts
// it. Each attempt is stored before the delivery is sent, so a redelivery is marked as such even
// after a broker crash.
//
// # Where to look
//
//   - paging.go: when a message leaves memory.
//   - handover.go: a planned handover in a cluster.
package broker
