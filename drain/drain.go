package drain

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/flow"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab"
)

// Shard is the drain's view of a log shard: a *wab.Shard, or a *fanout.Consumer if several drains
// deliver the same records. See wab.Shard for the methods. A Shard should also have its Finished,
// ConfirmRanges and SegmentStates. Without them a restart resends what was delivered behind a failing
// record, and the drain looks for good records only in the newest segment.
type Shard interface {
	Cursor() (wab.Position, []wab.Position)
	Confirm(pos wab.Position, marks []wab.Position)
	StoreCursor() error
	NewReader(from wab.Position) *wab.Reader
	Stats() wab.Stats
}

// Drain delivers the records of a set of shards, and requeued dead letters, to one sink. It is safe
// for concurrent use.
type Drain struct {
	opts     Options
	sink     sinks.Sink
	workers  []*worker // one per shard, then one for requeued letters
	limiter  rateLimiter
	dead     *deadletter.Store
	news     *news
	flush    context.CancelFunc
	paused   atomic.Bool
	ran      atomic.Bool
	oneByOne bool // the sink sends one request per record
	single   bool // the sink gets one record per call, to keep the order
	// mostInFlight is how far a shard may raise opts.MaxInFlight.
	mostInFlight int
}

// orderedRecords is the maximum batch size for a sinks.InOrder sink. It is small because a sink
// that does not report each record has the whole batch redelivered after a crash.
const orderedRecords = 32

// requeueWorker is the shard number of the worker that delivers requeued and parked letters.
const requeueWorker = -1

// New validates opts and returns a drain that is idle until Run is called. The caller still owns
// the shards, the sink and the store, and closes them after Run returns.
func New[S Shard](shards []S, sink sinks.Sink, dead *deadletter.Store, opts Options) (*Drain, error) {
	adapts := opts.MaxInFlight == 0
	opts, err := opts.fill()
	if err != nil {
		return nil, err
	}
	d := &Drain{opts: opts, sink: sink, dead: dead, news: newNews()}
	d.limiter.rate = float64(opts.RateLimit)
	if s, ok := sink.(sinks.OneByOne); ok {
		d.oneByOne = s.OneByOne()
	}
	if s, ok := sink.(sinks.InOrder); ok && s.InOrder() {
		d.opts.MaxInFlight, d.opts.BatchRecords = 1, min(d.opts.BatchRecords, orderedRecords)
	}
	if opts.NeverOvertake {
		s, ok := sink.(flow.OrderKeeper)
		d.opts.MaxInFlight, d.single = 1, !ok || !s.KeepsOrder()
	}
	d.mostInFlight = d.opts.MaxInFlight
	if adapts && d.opts.MaxInFlight > 1 && !d.oneByOne { // the requests of such a sink have their own limit
		d.mostInFlight = wab.MaxMarks
	}
	var flushed context.Context
	flushed, d.flush = context.WithCancel(context.Background())
	for _, s := range shards {
		st := s.Stats()
		o := &shardOrigin{shard: s, number: st.Shard, dead: dead, opts: &d.opts, news: d.news, flush: flushed}
		w := &worker{origin: o, number: st.Shard}
		w.meter.stats.Confirmed, w.meter.stats.Read = st.Confirmed, st.Confirmed
		d.add(w)
	}
	letters := &worker{origin: &letterOrigin{dead: dead, opts: &d.opts, news: d.news}, number: requeueWorker}
	d.add(letters)
	d.news.letters = letters
	return d, nil
}

func (d *Drain) add(w *worker) {
	w.drain, w.wake, w.asides = d, make(chan struct{}, 1), make(chan *asideRequest)
	w.discards = make(chan *discardRequest)
	w.meter.stats.Shard, w.meter.latency = w.number, newLatency()
	d.workers = append(d.workers, w)
}

// workerOf returns the worker of a shard, or the first one if the log has no such shard.
func (d *Drain) workerOf(shard int) *worker {
	return d.workers[max(slices.IndexFunc(d.workers, func(w *worker) bool { return w.number == shard }), 0)]
}

var errRanBefore = errors.New("drain: Run was already called")

// Run delivers records until ctx is done, then waits up to Options.StopTimeout for running sink
// calls. It leaves each shard's cursor where delivery stopped. It returns nil unless the log was
// closed while it was running. Run may be called only once.
func (d *Drain) Run(ctx context.Context) error {
	if d.ran.Swap(true) {
		return errRanBefore
	}
	var wg sync.WaitGroup
	errs := make([]error, len(d.workers))
	for i, w := range d.workers {
		wg.Go(func() {
			if err := w.run(ctx); err != nil {
				errs[i] = fmt.Errorf("drain: shard %d: %w", w.number, err)
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// Flush ends Options.Linger for good: partial batches are sent at once.
func (d *Drain) Flush() { d.flush() }

// Pause prevents new attempts. Attempts in flight run to completion.
func (d *Drain) Pause() { d.setPaused(true) }

// Resume undoes Pause.
func (d *Drain) Resume() { d.setPaused(false) }

func (d *Drain) setPaused(to bool) {
	d.paused.Store(to)
	for _, w := range d.workers {
		w.signal()
	}
}

// Stats returns a snapshot of the drain's state. It does no I/O.
func (d *Drain) Stats() Stats {
	st := Stats{Paused: d.paused.Load()}
	for _, w := range d.workers {
		if w.number == requeueWorker {
			st.Requeued = w.meter.snapshot()
		} else {
			st.Shards = append(st.Shards, w.meter.snapshot())
		}
	}
	return st
}
