package weidasink

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/weir-agent/weir/internal/format/uplink"
	"github.com/weir-agent/weir/sinks"
)

// recheckOrderAfter is how soon the sink notices that a receiver has been upgraded. Each check costs a round trip.
const recheckOrderAfter = time.Minute

// orderSupport remembers that a receiver takes no ordered batches. It affects only the throughput, because each ordered
// batch is checked against its connection. It is safe for concurrent use.
type orderSupport struct{ missedAt atomic.Pointer[time.Time] }

func (o *orderSupport) noteMissing() { o.missedAt.Store(new(time.Now())) }

func (o *orderSupport) isAssumed() bool {
	at := o.missedAt.Load()
	return at == nil || time.Since(*at) >= recheckOrderAfter
}

// keepOnlyFirst leaves one record to send, which keeps the order with any receiver.
func (a *attempt) keepOnlyFirst() {
	const reason = "not sent: the receiver does not keep the order within a batch"
	first := slices.IndexFunc(a.out, func(o sinks.Outcome) bool { return o.Verdict == sinks.Invalid })
	for i := first + 1; i < len(a.out); i++ {
		a.out[i] = sinks.Outcome{Verdict: sinks.Retry, Unsent: true, Reason: reason}
	}
}

// isOrdered reports whether the records must go to the same receiver as those of earlier calls.
func (a *attempt) isOrdered() bool {
	return a.batch.IsOrdered() || a.batch.KeepOrder || a.sink.set.MaxInFlight == 1
}

// order returns what the receiver must keep.
func (a *attempt) order() uplink.Order {
	key, neverOvertake := a.batch.RequestedOrder()
	return uplink.Order{Key: key, NeverOvertake: neverOvertake, HasOtherReceivers: a.sink.set.receivers > 1}
}

const unverifiedOrder = "weir cannot verify the order beyond this sink, because the receiver is a broker or a hub of " +
	"1.8.0. A hub needs the same order_key and never_overtake, and one shard. A queue needs one consumer with " +
	"max_unsettled = 1"

// noteOrder notes whether the latest batch has an order that its receiver has not verified, and logs that once.
func (s *Sink) noteOrder(isUnverified bool) {
	s.isOrderUnverified.Store(isUnverified)
	if log := s.log.Load(); isUnverified && log != nil && !s.hasLoggedOrder.Swap(true) {
		log.Warn(unverifiedOrder)
	}
}

// hints implements sinks.Abilities.Hints.
func (s *Sink) hints() []string {
	if s.isOrderUnverified.Load() {
		return []string{unverifiedOrder}
	}
	return nil
}
