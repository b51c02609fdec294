package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/account"
	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/cmd/weir/internal/intake"
	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/beat"
	"github.com/weir-agent/weir/internal/order"
	"github.com/weir-agent/weir/internal/storage/tally"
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
	outages    *outages
	downstream *intake.Downstream
	overLimit  chan struct{} // capacity 1; signaled when the backlog is over its limit
	sentJSON   atomic.Bool   // without a configured Content-Type

	foundSpilled []uint64 // by shard, the backlog in the dead-letter queue at the start

	listingDrops sync.Mutex // held during dropped.Add

	mu        sync.Mutex
	drain     *drain.Drain    // guarded by mu
	sink      sinks.Sink      // guarded by mu
	order     *order.Plan     // of drain; guarded by mu
	paused    bool            // guarded by mu
	running   context.Context // done once drain is told to stop; guarded by mu
	skippedAt time.Time       // when records were last skipped at the limit; guarded by mu
	before    drain.Stats     // totals of the drains that were replaced; guarded by mu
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
	for shard := range v.shards {
		v.foundSpilled = append(v.foundSpilled, uint64(v.dead.BacklogOf(shard).Letters))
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
		err := d.Run(ctx)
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
		v.ended <- nil // so that Daemon.stop does not block
		return errors.Join(errDrainLost, err)
	}
	v.mu.Lock()
	v.before = total(v.before, v.drain.Stats())
	v.useLocked(next, sink, opts)
	if v.paused {
		next.Pause()
	}
	v.mu.Unlock()
	v.start()
	return nil
}

// errDrainLost means that the drain could not be restarted, so the daemon must exit.
var errDrainLost = errors.New("delivery stopped")

func (v *delivery) pause(yes bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.paused && !yes {
		v.tryingSince = time.Now()
	}
	v.paused = yes
	if yes {
		v.drain.Pause()
	} else {
		v.drain.Resume()
	}
}

// endLinger implements admin.Options.EndLinger.
func (d *Daemon) endLinger() {
	for _, v := range d.deliveries {
		v.mu.Lock()
		v.drain.EndLinger()
		v.mu.Unlock()
	}
}

// setAside implements admin.Options.SetAside.
func (d *Daemon) setAside(ctx context.Context, sink, prefix string) (ids []string, err error) {
	prefix = strings.ToLower(strings.TrimPrefix(prefix, "sha256:"))
	if len(prefix) < minIDDigits {
		return nil, fmt.Errorf("give at least %d digits of the id that weir status names", minIDDigits)
	}
	for _, v := range d.deliveries {
		v.mu.Lock()
		current := v.drain
		v.mu.Unlock()
		for _, s := range current.Stats().Shards {
			id := s.Blocking.ID
			if sink != "" && sink != v.name || id == (record.ID{}) || !strings.HasPrefix(id.String(), "sha256:"+prefix) {
				continue
			}
			if err := current.SetAside(ctx, id); err != nil {
				return ids, err
			}
			v.log.Warn("an operator set a record aside", "shard", s.Shard, "id", id.String())
			ids = append(ids, id.String())
		}
	}
	if len(ids) == 0 {
		return nil, fmt.Errorf("no record %q is in the way: weir status names those that are", prefix)
	}
	return ids, nil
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
func (v *delivery) lastError(shard int) string {
	st := v.stats()
	for _, s := range append(st.Shards, st.Requeued) {
		if s.Shard == shard {
			return s.LastError
		}
	}
	return ""
}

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
	if s.LastError == "" {
		s.LastError, s.LastCause, s.LastErrorAt = b.LastError, b.LastCause, b.LastErrorAt
	}
}

func (d *Daemon) drainOptions(cfg config.Config, s *config.Sink, v *delivery) drain.Options {
	o := cfg.DrainOf(s)
	if o.Linger == 0 {
		o.Linger = -1 // no linger; to the drain, zero means the default
	}
	o.SourceSet = v.sources
	o.SpillBusyKeys = true
	o.OpenRecord = d.records.ForFields()
	o.Started, o.RetryAfterMax, o.StopTimeout = d.started, s.MaxRetryAfter(), cfg.ShutdownTimeout/2
	o.Observer = drain.Observer{
		Changed: func(shard int, to drain.State, why string) {
			v.log.Debug("delivery", "shard", shardLabel(shard), "state", to.String(), "why", why)
			v.outages.changed(shard, to, why, time.Now())
		},
		DeadLettered: func(shard, n int, reason string) {
			v.log.Warn("records were dead-lettered", "shard", shardLabel(shard), "records", n, "reason", reason)
		},
		Parked: func(shard, n int, reason string) {
			v.log.Warn("records were parked and will be retried", "shard", shardLabel(shard), "records", n,
				"reason", reason)
		},
		Warned: func(shard int, reason string) {
			v.log.Warn("the endpoint accepted a request with a warning", "shard", shardLabel(shard), "reason", reason)
		},
		ItemsDiscarded: func(shard, n int, reason string) {
			v.account.Count(tally.Items, uint64(n))
			v.log.Warn("the endpoint discarded items of a request that it accepted", "shard", shardLabel(shard),
				"items", n, "reason", reason)
		},
		Panicked: func(shard int, inSink bool, value any, stack []byte) {
			v.log.Error("recovered from a panic in delivery",
				"shard", shardLabel(shard), "in_sink", inSink, "value", value,
				"stack", string(stack))
		},
	}
	return o
}

// shardLabel returns the log attribute for a shard. The drain uses -1 for requeued dead letters.
func shardLabel(shard int) any {
	if shard < 0 {
		return "parked and requeued records"
	}
	return shard
}

const (
	// outageLogDelay is how long retries continue before they are logged. Other failure states are
	// logged immediately.
	outageLogDelay = 5 * time.Second
	// outageLogInterval is how often an ongoing outage is logged.
	outageLogInterval = 5 * time.Minute
	// outageChangeInterval is the minimum time between a log line and one about a state change in
	// the same outage.
	outageChangeInterval = time.Minute
	// outageRecoveryTime is how long delivery must work after retries for the outage to be over. A
	// failure within that time belongs to the same outage.
	outageRecoveryTime = 10 * time.Second
)

// outages logs delivery outages: when one begins, every few minutes while it lasts, and when it
// ends. It is safe for concurrent use.
type outages struct {
	log *slog.Logger
	// why returns the last error of a shard's delivery.
	why func(shard int) string

	mu     sync.Mutex
	shards map[int]*outage // guarded by mu
}

type outage struct {
	state    drain.State // the most recent failure state
	since    time.Time
	until    time.Time // when delivery recovered; zero while it is failing
	loggedAt time.Time // when it was last logged; zero if it has not been
}

func newOutages(log *slog.Logger, why func(shard int) string) *outages {
	return &outages{log: log, why: why, shards: map[int]*outage{}}
}

// isFailing reports whether s is a failure state.
func isFailing(s drain.State) bool {
	return s != drain.Idle && s != drain.Delivering && s != drain.Paused
}

// changed records a shard's new delivery state and the reason for it.
func (o *outages) changed(shard int, to drain.State, why string, now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	s := o.shards[shard]
	switch {
	case to == drain.Paused: // it ends the failures, but is no recovery
		delete(o.shards, shard)
		return
	case s == nil && !isFailing(to):
		return
	case s == nil:
		s = &outage{state: to, since: now}
		o.shards[shard] = s
	case !isFailing(to):
		if s.until.IsZero() {
			s.until = now
		}
	default:
		if s.state != to && now.Sub(s.loggedAt) >= outageChangeInterval {
			s.loggedAt = time.Time{}
		}
		s.state, s.until = to, time.Time{}
	}
	o.logLocked(shard, s, now, func() string { return why })
}

// poll writes the log lines that have become due.
func (o *outages) poll(now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for shard, s := range o.shards {
		o.logLocked(shard, s, now, func() string { return o.why(shard) })
	}
}

func (o *outages) logLocked(shard int, s *outage, now time.Time, why func() string) {
	retrying := s.state == drain.Retrying
	attrs := []any{"shard", shardLabel(shard), "state", s.state.String(), "since", s.since.Format(time.RFC3339)}
	switch {
	case !s.until.IsZero():
		if retrying && now.Sub(s.until) < outageRecoveryTime {
			return
		}
		delete(o.shards, shard)
		if !s.loggedAt.IsZero() {
			o.log.Info("delivery recovered", "shard", shardLabel(shard), "since", s.until.Format(time.RFC3339),
				"failed_for", s.until.Sub(s.since).Round(time.Second))
		}
	case s.loggedAt.IsZero() && (!retrying || now.Sub(s.since) >= outageLogDelay):
		s.loggedAt = now
		o.log.Warn("delivery is failing", append(attrs, "why", why())...)
	case !s.loggedAt.IsZero() && now.Sub(s.loggedAt) >= outageLogInterval:
		s.loggedAt = now
		o.log.Warn("delivery is still failing",
			append(attrs, "for", now.Sub(s.since).Round(time.Second), "why", why())...)
	}
}

// run polls until ctx is done.
func (o *outages) run(ctx context.Context) {
	for {
		select {
		case now := <-beat.Next():
			o.poll(now)
		case <-ctx.Done():
			return
		}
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
