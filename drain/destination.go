package drain

import (
	"cmp"
	"sync"

	"github.com/weir-agent/weir/drain/internal/blame"
	"github.com/weir-agent/weir/drain/internal/pace"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// maxStreams is how many streams of a sink are told apart. Further ones are treated as one.
const maxStreams = 256

// orderedRecords is the maximum batch size for a sink that keeps the order. It is small because a crash
// can repeat a whole batch.
const orderedRecords = 32

// destination is a sink, and what follows from its abilities and the options. It is safe for concurrent
// use.
type destination struct {
	sinks.Sink
	sinks.Abilities
	order       blame.Order
	rates       pace.Rates
	mostBatches int // in flight for a shard

	mu      sync.Mutex
	streams map[sinks.Stream]stream
	senders senders
}

// stream is a sinks.Stream with a number in place of its key.
type stream struct {
	number int
	group  int // of senders
	order  blame.Order
}

func (s stream) in(shard int) pace.Lane {
	return pace.Lane{Shard: shard, Stream: s.number, Group: s.group}
}

// newDestination adapts the filled opts to the sink. maxInFlight is that option as it was given.
func newDestination(sink sinks.Sink, opts *Options, maxInFlight int) *destination {
	to := &destination{Sink: sink, Abilities: sinks.AbilitiesOf(sink), streams: map[sinks.Stream]stream{}}
	to.rates = pace.Rates{Records: opts.RateLimit, Bytes: opts.ByteRateLimit, Requests: opts.RequestRateLimit}
	if inOneLine := opts.NeverOvertake || maxInFlight == 1; inOneLine || !to.hasStreams() {
		to.Sender = nil
	}
	if to.InOrder && !to.hasSenders() { // a window of small batches would hold the records of too few senders
		opts.BatchRecords = min(opts.BatchRecords, orderedRecords)
	}
	switch {
	case opts.NeverOvertake:
		to.order = blame.Always
		to.Stream = nil
		opts.MaxInFlight = 1
	case to.InOrder, maxInFlight == 1 && !to.Parallel:
		to.order = blame.Mostly
		opts.MaxInFlight = 1
	}
	to.mostBatches = opts.MaxInFlight
	if maxInFlight == 0 && to.order == blame.Any && !to.ownsRequests() {
		to.mostBatches = wab.MaxMarks
	}
	if to.InOrder && to.hasSenders() {
		to.mostBatches = cmp.Or(maxInFlight, wab.MaxMarks)
	}
	return to
}

// serial reports whether the sink leaves it to the drain how many requests are in flight.
func (to *destination) serial() bool { return to.RequestsPerBatch > 0 }

// ownsRequests reports whether one call can be any number of requests at once.
func (to *destination) ownsRequests() bool { return to.OneByOne && !to.serial() }

func (to *destination) limits(opts *Options) pace.Limits {
	l := pace.Limits{
		Requests:         to.MaxRequests,
		RequestsPerShard: 1,
		Waits:            opts.waits(),
		Rates:            to.rates,
		Timeout:          opts.SinkTimeout / 2, // the sinks' own default
	}
	if to.order == blame.Any {
		l.RequestsPerShard = to.mostBatches * max(to.RequestsPerBatch, 1)
	}
	if to.InOrder && to.hasSenders() {
		l.Requests *= senderGroups
		l.RequestsPerShard = senderGroups
	}
	return l
}

// requests returns how many requests a call with that many records is to the pace.
func (to *destination) requests(records int) int {
	if to.OneByOne && to.serial() {
		return records
	}
	return min(records, 1)
}

// callSize returns the limit for the next call of a lane.
func (to *destination) callSize(p *pacer, lane pace.Lane) (limit pace.Size) {
	p.with(func(p *pace.Pace) {
		limit = p.Size()
		if to.OneByOne && to.serial() {
			limit.Records = p.RequestsPerCall(lane.Stream)
		}
	})
	if to.OneByOne && to.serial() && to.order != blame.Any {
		limit.Records = 1 // a kill repeats the whole call, and these requests may depend on each other
	}
	if to.OneByOne && to.rates.Requests > 0 {
		limit.Records = 1 // each request waits for its own turn
	}
	if to.RequestBytes > 0 {
		limit.Bytes = min(limit.Bytes, to.RequestBytes)
	}
	if to.order == blame.Always && !to.KeepsOrder {
		limit.Records = 1
	}
	return limit
}

func (to *destination) hasStreams() bool { return to.Stream != nil }

func (to *destination) hasSenders() bool { return to.Sender != nil }

func (to *destination) needsOrder() bool { return to.NeedsOrder != nil && to.NeedsOrder() }

func (to *destination) streamOf(r *record.Record) stream {
	s := to.sinkStreamOf(r)
	if to.hasSenders() && s.order != blame.Any {
		s.group = to.senders.groupOf(s.number, to.Sender(r))
	}
	return s
}

func (to *destination) sinkStreamOf(r *record.Record) stream {
	if !to.hasStreams() {
		return stream{order: to.order}
	}
	named := to.Stream(r)
	to.mu.Lock()
	defer to.mu.Unlock()
	s, known := to.streams[named]
	if !known && len(to.streams) >= maxStreams {
		named.Key = ""
		s, known = to.streams[named]
	}
	if known {
		return s
	}
	s = stream{number: len(to.streams), order: to.order}
	if named.Ordered {
		s.order = blame.Series
	} else if named.InOrder {
		s.order = blame.Mostly
	}
	to.streams[named] = s
	return s
}
