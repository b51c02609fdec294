package daemon

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/intake"
	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/engine/account"
	"github.com/weir-agent/weir/internal/engine/observe"
	"github.com/weir-agent/weir/internal/host"
	"github.com/weir-agent/weir/internal/order"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

// delivery runs the drain for one sink. The drain and the sink can be replaced while producers keep
// pushing: the old drain stops cleanly and the new one resumes from its cursor. In-flight batches
// that do not finish in time are resent, as after a restart.
type delivery struct {
	name       string // the sink's name
	sources    record.SourceSet
	shards     []*account.Shard
	account    *account.Account
	waiting    waitingTrend
	dead       *deadletter.Store
	log        *slog.Logger // names the sink if there are several
	outages    *observe.Outages
	downstream *intake.Downstream
	overLimit  chan struct{} // capacity 1; signaled when the backlog is over its limit
	sentJSON   atomic.Bool   // without a configured Content-Type

	listingDrops sync.Mutex // held during dropped.Note

	mu        sync.Mutex
	drain     *drain.Drain    // guarded by mu
	sink      sinks.Sink      // guarded by mu
	order     *order.Plan     // of drain; guarded by mu
	paused    bool            // guarded by mu
	running   context.Context // done once drain is told to stop; guarded by mu
	skippedAt time.Time       // when records were last skipped at the limit; guarded by mu
	before    drain.Stats     // totals of the drains that were replaced; guarded by mu
	// foundSpilled has, by shard, the spilled records that were there at the start or came from another sink; guarded
	// by mu.
	foundSpilled []uint64
	// handovers says why the drain is held, by the removed sink whose letters it awaits; guarded by mu.
	handovers map[string]string
	// See condition.Progress; guarded by mu.
	tryingSince, firstFailure time.Time

	// Owned by the goroutine in Daemon.Run:
	cancel context.CancelFunc
	ended  chan error // receives the current drain's result
	lost   chan error // shared by all deliveries; reports an unexpected exit
}

// open creates the drain. It takes ownership of sink.
func (v *delivery) open(sink sinks.Sink, opts drain.Options) error {
	d, err := drain.New(v.shards, sink, v.dead, opts)
	if err != nil {
		return errors.Join(err, sink.Close())
	}
	v.useLocked(d, sink, opts) // nobody else has v yet
	v.handovers = map[string]string{}
	left := v.account.Undelivered()
	for shard := range v.shards {
		v.foundSpilled = append(v.foundSpilled, uint64(left.Backlog(shard).Spilled))
	}
	return nil
}

func (v *delivery) useLocked(d *drain.Drain, sink sinks.Sink, opts drain.Options) {
	v.drain = d
	v.sink = sink
	v.order = order.NewPlan(sinks.AbilitiesOf(sink), order.Settings{
		OrderKey: opts.OrderKey, NeverOvertake: opts.NeverOvertake, MaxInFlight: opts.MaxInFlight,
	})
	v.downstream.SetOrder(v.name, v.order)
}

// start runs the drain until cancel is called.
func (v *delivery) start() {
	ctx, cancel := context.WithCancel(context.Background())
	v.mu.Lock()
	d := v.drain
	v.running = ctx
	if v.tryingSince.IsZero() { // a reload does not end an outage
		v.tryingSince = time.Now()
	}
	v.mu.Unlock()
	v.cancel = cancel
	go func() {
		err := d.Run(host.WithOwnProcess(ctx))
		v.ended <- err
		if ctx.Err() == nil {
			select {
			case v.lost <- err:
			default: // the daemon is already stopping
			}
		}
	}()
}

// restart replaces the drain. If fresh is not nil, it also replaces the sink and closes the old
// one. Only the goroutine in Daemon.Run may call it.
func (v *delivery) restart(fresh sinks.Sink, opts drain.Options) error {
	if fresh == nil {
		return v.replace(v.sink, opts)
	}
	old := v.sink
	if err := v.replace(fresh, opts); err != nil {
		return errors.Join(err, fresh.Close())
	}
	if err := old.Close(); err != nil {
		v.log.Warn("cannot close the previous sink", "error", err)
	}
	return nil
}

// replace stops the drain and starts a new one with sink and opts. On success it takes ownership of
// sink, and the caller must close the previous one. On error nothing has changed, except that after
// errDrainLost no drain is running.
func (v *delivery) replace(sink sinks.Sink, opts drain.Options) error {
	if _, err := drain.New(v.shards, sink, v.dead, opts); err != nil {
		return err // invalid options; the old drain keeps running
	}
	v.cancel()
	err := <-v.ended
	var next *drain.Drain
	if err == nil {
		next, err = drain.New(v.shards, sink, v.dead, opts)
	}
	if err != nil {
		v.ended <- nil // so that shutdown.stop does not block
		return errors.Join(errDrainLost, err)
	}
	v.mu.Lock()
	v.before = total(v.before, v.drain.Stats())
	v.useLocked(next, sink, opts)
	if v.isPausedLocked() {
		next.Pause()
	}
	v.mu.Unlock()
	v.start()
	return nil
}

// errDrainLost means that the drain could not be restarted, so the daemon must exit.
var errDrainLost = errors.New("delivery stopped")

func (v *delivery) pause(yes bool) {
	v.changePause(func() { v.paused = yes })
}

// awaitHandover holds the drain for the letters of a removed sink. An empty reason ends that.
func (v *delivery) awaitHandover(removed, reason string) {
	v.changePause(func() {
		delete(v.handovers, removed)
		if reason != "" {
			v.handovers[removed] = reason
		}
	})
}

// awaits reports whether the drain is held for the letters of a removed sink.
func (v *delivery) awaits(removed string) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.handovers[removed] != ""
}

// handoverHold returns why the drain awaits a handover, or "".
func (v *delivery) handoverHold() string {
	v.mu.Lock()
	defer v.mu.Unlock()
	if len(v.handovers) == 0 {
		return ""
	}
	return slices.Min(slices.Collect(maps.Values(v.handovers)))
}

func (v *delivery) isPausedLocked() bool { return v.paused || len(v.handovers) > 0 }

// changePause calls change with the lock held, and then pauses or resumes the drain.
func (v *delivery) changePause(change func()) {
	v.mu.Lock()
	defer v.mu.Unlock()
	wasPaused := v.isPausedLocked()
	change()
	switch isPaused := v.isPausedLocked(); {
	case isPaused == wasPaused:
	case isPaused:
		v.drain.Pause()
	default:
		v.tryingSince = time.Now()
		v.drain.Resume()
	}
}

// noteFound takes the shard of each spilled record that has come from another sink.
func (v *delivery) noteFound(shards []int) {
	v.mu.Lock()
	defer v.mu.Unlock()
	for _, shard := range shards {
		if shard < 0 || shard >= len(v.foundSpilled) {
			shard = 0 // as the drain counts it
		}
		v.foundSpilled[shard]++
	}
}

// minIDDigits is the length of the shortest id prefix that setAside accepts.
const minIDDigits = 4

// stats returns the drain's statistics, with totals since the daemon started.
func (v *delivery) stats() drain.Stats {
	v.mu.Lock()
	defer v.mu.Unlock()
	return total(v.before, v.drain.Stats())
}

// parallel reports whether the sink sends concurrent requests even with drain.max_in_flight = 1.
func (v *delivery) parallel() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.order.ParallelOnRequest()
}

// identity returns the fingerprint that the sink authenticates with, or "" if it has none.
func (v *delivery) identity() string {
	v.mu.Lock()
	defer v.mu.Unlock()
	return sinks.AbilitiesOf(v.sink).Identity
}

func (v *delivery) fieldFallbacks() uint64 {
	v.mu.Lock()
	defer v.mu.Unlock()
	if count := sinks.AbilitiesOf(v.sink).FieldFallbacks; count != nil {
		return count()
	}
	return 0
}

func (v *delivery) unmatchedFields() []string {
	const minRecords = 100 // an optional field can easily be missing from fewer
	v.mu.Lock()
	defer v.mu.Unlock()
	if unmatched := sinks.AbilitiesOf(v.sink).UnmatchedFields; unmatched != nil {
		return unmatched(minRecords)
	}
	return nil
}

// fallback returns why the sink is not using its preferred way, or "".
func (v *delivery) fallback() string {
	v.mu.Lock()
	defer v.mu.Unlock()
	if fallback := sinks.AbilitiesOf(v.sink).Fallback; fallback != nil {
		return fallback()
	}
	return ""
}

// lastError returns the last delivery error of a shard or, for -1, of the requeued dead letters.
func (v *delivery) lastError(shard int) string { return observe.LastError(v.stats(), shard) }

// closeLetters closes the dead-letter store and the account. The cursors must still be open.
func (v *delivery) closeLetters() error {
	if v.dead == nil {
		return nil
	}
	defer v.account.Close()
	return v.dead.Close()
}

func (v *delivery) closeSink() error {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.sink == nil {
		return nil
	}
	return v.sink.Close()
}

// total adds the totals of replaced drains to the current drain's statistics.
func total(before, now drain.Stats) drain.Stats {
	for i := range before.Shards {
		addTotals(&now.Shards[i], before.Shards[i])
		now.Shards[i].FinishedEarlier = before.Shards[i].FinishedEarlier
	}
	addTotals(&now.Requeued, before.Requeued)
	now.Requests.Times = now.Requests.Times.Plus(before.Requests.Times)
	now.Requests.Timeouts += before.Requests.Timeouts
	return now
}

func addTotals(s *drain.ShardStats, b drain.ShardStats) {
	s.Delivered += b.Delivered
	s.Retried += b.Retried
	s.DeadLettered += b.DeadLettered
	s.Parked += b.Parked
	s.Final += b.Final
	s.WithoutKey += b.WithoutKey
	s.Expired += b.Expired
	s.Skipped += b.Skipped
	s.Discarded += b.Discarded
	s.ItemsDiscarded += b.ItemsDiscarded
	s.Batches += b.Batches
	s.Attempts += b.Attempts
	s.Failures += b.Failures
	s.SinkPanics += b.SinkPanics
	s.LoopPanics += b.LoopPanics
	s.BadOutcomes += b.BadOutcomes
	s.Timeouts += b.Timeouts
	s.Latency = s.Latency.Plus(b.Latency)
	s.NewRecordDelay.Times = s.NewRecordDelay.Times.Plus(b.NewRecordDelay.Times)
	s.UnqueuedKeyDelay.Times = s.UnqueuedKeyDelay.Times.Plus(b.UnqueuedKeyDelay.Times)
	if s.LastError == "" {
		s.LastError, s.LastCause, s.LastErrorAt = b.LastError, b.LastCause, b.LastErrorAt
	}
}

// tellBacklog lets a sink report to its hub how many records wait here.
func (v *delivery) tellBacklog(records uint64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if tell := sinks.AbilitiesOf(v.sink).Backlog; tell != nil {
		tell(records)
	}
}
