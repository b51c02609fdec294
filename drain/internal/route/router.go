package route

import (
	"cmp"
	"sync"

	"github.com/weir-agent/weir/drain/internal/pace"
	"github.com/weir-agent/weir/internal/delivery/order"
	"github.com/weir-agent/weir/internal/delivery/threshold"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// orderedRecords is the maximum batch size for a sink that keeps the order. It is small because a crash
// can repeat a whole batch.
const orderedRecords = 32

// Config is the operator's settings.
type Config struct {
	// Order has the settings as they were given, before defaults.
	Order order.Settings
	// OpenRecord, unless it is nil, changes a copy of a record into the form that has the order key.
	OpenRecord func(*record.Record) error
	Rates      pace.Rates
	Batch      pace.Size
	InFlight   int // Order.MaxInFlight, or its default
	Thresholds *threshold.Set
	// FixedKeyIDs gives an order key the same ID in every run of a simulation. Otherwise the hash has a random seed, so
	// that no producer can make two keys collide.
	FixedKeyIDs bool
}

// Router is what follows from a sink's abilities and a Config. Its exported fields do not change, and it is safe for
// concurrent use.
type Router struct {
	Able sinks.Abilities
	Plan *order.Plan
	Keys *Keys

	// Batch limits a batch.
	Batch pace.Size
	// A shard usually has up to UsualBatches in flight, and up to MostBatches while that raises the throughput.
	UsualBatches int
	MostBatches  int
	Rates        pace.Rates
	Thresholds   *threshold.Set

	mu      sync.Mutex
	streams map[sinks.Stream]Stream
	senders senders
}

// New takes a Config whose order key has been checked.
func New(able sinks.Abilities, c Config) *Router {
	r := &Router{
		Able:         able,
		Plan:         order.NewPlan(able, c.Order),
		Keys:         newKeys(c.Order.OrderKey, c.OpenRecord, c.FixedKeyIDs),
		Batch:        c.Batch,
		UsualBatches: c.InFlight,
		MostBatches:  cmp.Or(c.Order.MaxInFlight, wab.MaxMarks),
		Rates:        c.Rates,
		Thresholds:   c.Thresholds,
		streams:      map[sinks.Stream]Stream{},
	}
	if r.Plan.SmallBatches {
		r.Batch.Records = min(r.Batch.Records, orderedRecords)
	}
	switch r.Plan.Concurrency {
	case order.One:
		r.UsualBatches = 1
		r.MostBatches = 1
	case order.OnePerSender:
		r.UsualBatches = 1
	case order.Adaptive:
		if r.OwnsRequests() {
			r.MostBatches = r.UsualBatches
		}
	}
	return r
}

// Serial reports whether the sink leaves it to the drain how many requests are in flight.
func (r *Router) Serial() bool { return r.Able.RequestsPerBatch > 0 }

// OwnsRequests reports whether one call can be any number of requests at once.
func (r *Router) OwnsRequests() bool { return r.Able.OneByOne && !r.Serial() }

// KeepsBatchKeys reports whether a restart should resend a batch with the same records and key. With an order key it
// cannot, because which records share a call depends on timing.
func (r *Router) KeepsBatchKeys() bool { return !r.Able.IgnoresBatchKey && !r.Plan.Keyed() }

// HasStreams reports whether the sink tells streams apart.
func (r *Router) HasStreams() bool { return r.Plan.Stream != nil }

// OnlyStream returns the stream of all records of a sink without streams.
func (r *Router) OnlyStream() Stream { return Stream{Rule: r.Plan.RuleOf(sinks.Stream{})} }

// StreamOf returns the stream of a record.
func (r *Router) StreamOf(rec *record.Record) Stream {
	s := r.sinkStreamOf(rec)
	if s.Rule.Key == order.Sender {
		s.Group = r.senders.groupOf(s.Number, r.Plan.Sender(rec))
	}
	return s
}

func (r *Router) sinkStreamOf(rec *record.Record) Stream {
	if !r.HasStreams() {
		return r.OnlyStream()
	}
	named := r.Plan.Stream(rec)
	r.mu.Lock()
	defer r.mu.Unlock()
	s, known := r.streams[named]
	if !known && len(r.streams) >= maxStreams {
		named.Key = ""
		s, known = r.streams[named]
	}
	if known {
		return s
	}
	s = Stream{Number: len(r.streams), Rule: r.Plan.RuleOf(named)}
	r.streams[named] = s
	return s
}
