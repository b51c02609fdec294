// Package order says which record may be sent before which. It has no I/O and no clock.
//
// The drain divides the records of a shard into lanes, and each lane has one Rule. A rule has an ordering key and a
// patience. Records with the same ordering key are sent in the order of the log, and none is sent while an earlier
// one is in another call. The patience is how long the first of them may fail before a later one is sent anyway.
//
// NewPlan translates the settings and a sink's abilities into rules. The first row that fits applies:
//
//	setting or ability                                    ordering key   patience
//	never_overtake, without order_key                     Shard          Unlimited
//	Stream.Ordered (metrics, Loki)                        Stream         Long
//	order_key and never_overtake                          Field          Unlimited
//	order_key                                             Field          UntilFinal
//	Stream.InOrder or Abilities.InOrder (requests)        Stream         Short
//	max_in_flight = 1, without Abilities.Parallel         Stream         Short
//	anything else                                         None
//
// At a hub, Sender replaces Stream if the sink has Abilities.PerSender, unless max_in_flight is 1.
//
// # The next request
//
// A lane sends nothing while it backs off, or while the pace has no room. Otherwise its next request begins with:
//
//	ordering key            the next request
//	None                    its oldest record that is not in flight
//	Stream, Sender, Shard   its oldest record, once no other is in flight
//	Field                   the first unfinished record of the key whose turn it is
//
// There are two exceptions, and both concern records that have failed. With None and Field, such records take turns
// with new ones. And once the first record has used up its patience, a later record is sent as a probe. If the
// endpoint accepts the probe, the first record moves to the dead-letter queue and the lane continues without it.
//
// With Field, a probe is always the first record of another key, so it needs no patience. The later records of a
// failing key follow the failing record to the dead-letter queue, and wait there for as long as the patience says.
package order

import (
	"math"
	"time"
)

// Rule is the order of one lane. The zero value is no order.
type Rule struct {
	Key      Key
	Patience Patience
	Call     Call
}

// Key is what the records that keep their order have in common.
type Key uint8

const (
	// None lets any record overtake any other.
	None Key = iota
	// Stream orders the records of one sinks.Stream.
	Stream
	// Sender orders the records of one stream that came from one edge.
	Sender
	// Shard orders all records of a shard. There is then only one lane.
	Shard
	// Field orders the records of one stream that have the same value in a field. See Queues.
	Field
)

// Patience limits head-of-line blocking: it is how long a failing record may block later records with its ordering
// key. It depends on the failure:
//
//	             Error     Throttled   Denied    Rejected
//	Short        10 s      10 s        0         0
//	Long         1 min     forever     forever   0
//	UntilFinal   in each case, until the record is a final dead letter
//	Unlimited    forever   forever     forever   forever
type Patience uint8

const (
	// Short is for records that may depend on each other. The endpoint still accepts a late one.
	Short Patience = iota + 1
	// Long is for records that the endpoint refuses once it has a later one, such as the samples of a metric.
	Long
	// UntilFinal is for a Field, where a failing record blocks few others.
	UntilFinal
	// Unlimited leaves a failing record to the operator.
	Unlimited
)

// Call says how records with one ordering key may share a call to the sink.
type Call uint8

const (
	// Together puts no limit on the call.
	Together Call = iota
	// Prefix relies on the sink to deliver no record after one that fails; see sinks.Batch.KeepOrder.
	Prefix
	// Alone allows only one of them in a call.
	Alone
)

// Failure is the kind of answer that a failing record gets.
type Failure uint8

// The columns of the table of Patience.
const (
	Error Failure = iota
	Throttled
	Denied
	Rejected
	failures
)

const (
	// Transient is how long a failure may last and still count as transient.
	Transient = 10 * time.Second
	// Forever is the limit for a record that is never overtaken.
	Forever = time.Duration(math.MaxInt64)
)

// Sequential reports whether the whole lane has one ordering key, and so one call in flight.
func (r Rule) Sequential() bool { return r.Key != None && r.Key != Field }

// Keyed reports whether the lane has an ordering key for each value of a field.
func (r Rule) Keyed() bool { return r.Key == Field }

// Strict reports whether a failing record stays in the log, and blocks its shard.
func (r Rule) Strict() bool { return r.Key == Shard }

// StopsAtFailure reports whether the lane's calls need sinks.Batch.KeepOrder.
func (r Rule) StopsAtFailure() bool { return r.Strict() || r.Call == Prefix }

// Limit returns for how long the lane's first record must fail in that way before the lane tests a later one.
func (r Rule) Limit(f Failure) time.Duration {
	switch {
	case !r.Sequential():
		// The lane need not wait for the record. But a quota refuses whichever record comes first.
		return [failures]time.Duration{Throttled: Transient}[f]
	case r.Patience == Short:
		return [failures]time.Duration{Error: Transient, Throttled: Transient}[f]
	case r.Patience == Long:
		return [failures]time.Duration{Error: time.Minute, Throttled: Forever, Denied: Forever}[f]
	}
	return Forever
}
