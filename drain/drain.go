package drain

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/drain/internal/pace"
	"github.com/weir-agent/weir/drain/internal/turn"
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
	opts      Options
	to        *destination
	dead      *deadletter.Store
	shards    []*shardWorker
	pacer     *pacer
	parking   *parking
	lingering *lingering
	turns     turn.Scheduler
	paused    atomic.Bool
	ran       atomic.Bool
}

// requeueWorker is the shard number of the worker that delivers requeued and parked letters.
const requeueWorker = -1

// New validates opts and returns a drain that is idle until Run is called. The caller still owns
// the shards, the sink and the store, and closes them after Run returns.
func New[S Shard](shards []S, sink sinks.Sink, dead *deadletter.Store, opts Options) (*Drain, error) {
	return newDrain(shards, sink, dead, opts, nil)
}

func newDrain[S Shard](shards []S, sink sinks.Sink, dead *deadletter.Store, opts Options, turns turn.Scheduler,
) (*Drain, error) {
	filled, err := opts.fill()
	if err != nil {
		return nil, err
	}
	d := &Drain{opts: filled, dead: dead, lingering: newLingering(), turns: turns}
	d.to = newDestination(sink, &d.opts, opts.MaxInFlight)
	d.pacer = &pacer{pace: pace.New(d.to.limits(&d.opts))}
	d.parking = &parking{retrier: newWorker(d, requeueWorker), capacity: maxScheduled}
	d.parking.reset()
	for _, s := range shards {
		st := s.Stats()
		w := &shardWorker{
			worker:   newWorker(d, st.Shard),
			origin:   &shardOrigin{shard: cursorOf(s), number: st.Shard, dead: dead, opts: &d.opts, lingering: d.lingering},
			asides:   make(chan func()),
			discards: make(chan func()),
		}
		w.meter.stats.Confirmed = st.Confirmed
		w.meter.stats.Read = st.Confirmed
		d.shards = append(d.shards, w)
	}
	return d, nil
}

// workerOf returns the worker of a shard, or the first one if the log has no such shard.
func (d *Drain) workerOf(shard int) *worker {
	if len(d.shards) == 0 {
		return d.parking.retrier
	}
	i := slices.IndexFunc(d.shards, func(w *shardWorker) bool { return w.number == shard })
	return d.shards[max(i, 0)].worker
}

func (d *Drain) wakeShards() {
	for _, w := range d.shards {
		w.signal()
	}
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
	errs := make([]error, len(d.shards))
	for i, w := range d.shards {
		wg.Go(func() { errs[i] = w.supervise(ctx, w.run) })
	}
	err := d.parking.retrier.supervise(ctx, d.runRetrier)
	wg.Wait()
	return errors.Join(append(errs, err)...)
}

// Flush ends Options.Linger for good: partial batches are sent at once.
func (d *Drain) Flush() { d.lingering.end(true) }

// EndLinger is like Flush for the records that have been appended so far. Later ones linger as usual.
func (d *Drain) EndLinger() { d.lingering.end(false) }

// RetryNow ends every backoff and hold, and makes the parked records due, because the cause may have been
// repaired. A Retry-After and the rate limits still apply.
func (d *Drain) RetryNow() {
	d.pacer.with((*pace.Pace).RetryNow)
	for _, w := range d.shards {
		w.retryNow.Store(true)
	}
	d.wakeShards()
	d.parking.retryNow(time.Now())
}

// Pause prevents new attempts. Attempts in flight run to completion.
func (d *Drain) Pause() { d.setPaused(true) }

// Resume undoes Pause.
func (d *Drain) Resume() { d.setPaused(false) }

func (d *Drain) setPaused(to bool) {
	d.paused.Store(to)
	d.wakeShards()
	d.parking.retrier.signal()
}

// Stats returns a snapshot of the drain's state. It does no I/O.
func (d *Drain) Stats() Stats {
	st := Stats{Paused: d.paused.Load()}
	for _, w := range d.shards {
		st.Shards = append(st.Shards, w.meter.snapshot())
	}
	st.Requeued = d.parking.retrier.meter.snapshot()
	return st
}
