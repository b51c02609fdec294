package order

import (
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

// Settings are the operator's settings that concern order, as they were given.
type Settings struct {
	OrderKey      string
	NeverOvertake bool
	MaxInFlight   int
}

// Concurrency is how many calls a shard may have in flight, in all its lanes together.
type Concurrency uint8

const (
	// Adaptive leaves the number to the pace.
	Adaptive Concurrency = iota
	// OnePerSender allows a call for each sender.
	OnePerSender
	// One allows a single call.
	One
)

// Plan is the order of one sink. It is the only reader of the flags about order in sinks.Abilities and sinks.Stream.
// It is safe for concurrent use.
type Plan struct {
	// Stream and Sender divide a shard into lanes. Each is nil if it makes no difference.
	Stream      func(*record.Record) sinks.Stream
	Sender      func(*record.Record) string
	Concurrency Concurrency
	// SmallBatches is set if the records may depend on each other, because a crash can repeat a whole batch.
	SmallBatches bool

	able     sinks.Abilities
	settings Settings
}

// NewPlan follows the table in the package comment.
func NewPlan(able sinks.Abilities, settings Settings) *Plan {
	p := &Plan{able: able, settings: settings}
	oneBatch := settings.MaxInFlight == 1
	if !p.strict() {
		p.Stream = able.Stream
	}
	if p.Stream != nil && !oneBatch {
		p.Sender = able.Sender
	}
	switch {
	case able.InOrder && p.Sender != nil:
		p.Concurrency = OnePerSender
	case able.InOrder, p.strict(), oneBatch && !able.Parallel:
		p.Concurrency = One
	}
	// With several senders, a window of small batches would hold the records of too few of them.
	p.SmallBatches = able.InOrder && p.Sender == nil
	return p
}

// Keyed reports whether the plan has lanes with a Field.
func (p *Plan) Keyed() bool { return p.settings.OrderKey != "" }

// FinalsBlockKeys reports whether a final dead letter holds back the later records of its key.
func (p *Plan) FinalsBlockKeys() bool { return p.Keyed() && p.settings.NeverOvertake }

// Settings returns those that the plan follows from.
func (p *Plan) Settings() Settings { return p.settings }

func (p *Plan) strict() bool { return p.settings.NeverOvertake && !p.Keyed() }

// RuleOf returns the rule for the lanes of a stream. If p.Stream is nil, all records are in the zero stream.
func (p *Plan) RuleOf(stream sinks.Stream) Rule {
	rule := Rule{Key: Stream, Call: p.call()}
	if p.Sender != nil {
		rule.Key = Sender
	}
	switch {
	case p.strict():
		rule.Key = Shard
		rule.Patience = Unlimited
	case stream.Ordered:
		rule.Patience = Long
	case p.FinalsBlockKeys():
		return Rule{Key: Field, Patience: Unlimited, Call: p.guardedCall()}
	case p.Keyed():
		return Rule{Key: Field, Patience: UntilFinal, Call: p.guardedCall()}
	case stream.InOrder, p.Concurrency != Adaptive:
		rule.Patience = Short
	default:
		return Rule{}
	}
	return rule
}

func (p *Plan) call() Call {
	requestsInARow := p.able.OneByOne && p.able.RequestsPerBatch > 0
	switch {
	case requestsInARow && p.Concurrency != Adaptive:
		return Alone // a kill repeats the whole call, and these requests may depend on each other
	case p.strict():
		return p.guardedCall()
	}
	return Together
}

// guardedCall returns the largest call in which no record can overtake one that fails.
func (p *Plan) guardedCall() Call {
	if p.able.KeepsOrder {
		return Prefix
	}
	return Alone
}

// KeepsOrderNow reports whether the sink keeps the order within a call at present.
func (p *Plan) KeepsOrderNow() bool {
	return p.able.KeepsOrder && (p.able.KeepsOrderNow == nil || p.able.KeepsOrderNow())
}

// Current returns the rule by which a lane forms its next call.
func (p *Plan) Current(rule Rule) Rule {
	if rule.Call == Prefix && !p.KeepsOrderNow() {
		rule.Call = Alone
	}
	return rule
}

// ForCall returns the rule for a call with those keys, which may have been formed before Current changed.
func (p *Plan) ForCall(rule Rule, keys []ID) Rule {
	current := p.Current(rule)
	if current != rule && hasRepeatedKey(keys) {
		return rule
	}
	return current
}

func hasRepeatedKey(keys []ID) bool {
	seen := make(map[ID]bool, len(keys))
	for _, key := range keys {
		if key != 0 && seen[key] {
			return true
		}
		seen[key] = true
	}
	return false
}

// ReceiverNeedsOrder reports whether the hub that the sink sends to asks, at present, for one call at a time in each
// lane that is not Sequential.
func (p *Plan) ReceiverNeedsOrder() bool { return p.able.NeedsOrder != nil && p.able.NeedsOrder() }

// NeedsOrderedInput reports whether a hub with this sink must ask its edges for plain records in order. Edges always
// keep stored requests and metrics in order.
func (p *Plan) NeedsOrderedInput() bool {
	ordersLines := p.able.Stream != nil && p.able.Stream(new(record.Record)).Ordered
	return ordersLines || p.Keyed() || p.ReceiverNeedsOrder()
}

// ParallelOnRequest reports whether the operator has set the sink's concurrency, and so overridden max_in_flight = 1.
func (p *Plan) ParallelOnRequest() bool { return p.able.Parallel && !p.strict() }
