package spool

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/beat"
	"github.com/weir-agent/weir/internal/engine/account"
	"github.com/weir-agent/weir/internal/engine/datadir"
	"github.com/weir-agent/weir/internal/engine/observe"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/quarantine"
)

// busyLinger is how long the records for a sink that takes them one by one may wait while other pushes are under way.
// A larger batch saves that sink no request. But a drain that wakes after every sync competes for the CPU with the
// callers that this sync has released, and so delays their next one.
const busyLinger = 2 * time.Millisecond

// delivery is the running drain, and the background work that goes with it.
type delivery struct {
	disk  *storage
	sink  queueSink
	drain *drain.Drain

	cancel  context.CancelFunc
	running sync.WaitGroup
	err     error // of Drain.Run; valid once running is done

	// What report has seen. They are owned by watch while that runs.
	lost    int64     // Stats.Lost
	damages int       // regions of the dead-letter store
	checked time.Time // of the last failure of a parked record
	keyless bool      // a record without its order key
}

func startDelivery(disk *storage, sink sinks.Sink, o Options) (_ *delivery, err error) {
	d := &delivery{disk: disk, sink: newQueueSink(sink, o.Concurrency, disk.plain)}
	lastError := func(shard int) string { return observe.LastError(d.drain.Stats(), shard) }
	outages := observe.NewOutages(disk.unlimited, lastError)
	opts := d.drainOptions(o)
	opts.Observer = observe.Drain(disk.log, outages, disk.account)
	if d.drain, err = drain.New(disk.account.Shards(), d.sink, disk.letters, opts); err != nil {
		return nil, err
	}
	if logTo := d.sink.able.LogTo; logTo != nil {
		logTo(disk.log)
	}
	d.report()

	ctx, cancel := context.WithCancel(context.Background())
	d.cancel = cancel
	d.running.Go(func() { d.err = d.drain.Run(ctx) })
	d.running.Go(func() { outages.Run(ctx) })
	d.running.Go(func() { d.watch(ctx) })
	d.running.Go(func() { d.tend(ctx, o.OrderKey != "") })
	if disk.startedFull {
		raiseLimit := func() { _ = disk.wab.SetLimits(o.MaxBytes, 0) } // fails only for a negative size
		d.running.Go(func() { datadir.FollowFreedSpace(ctx, disk.data, raiseLimit) })
	}
	return d, nil
}

func (d *delivery) drainOptions(o Options) drain.Options {
	opts := drain.Options{OrderKey: o.OrderKey, SpillBusyKeys: true}
	opts.RoomToSpill = func(kind deadletter.Kind) (int64, string) {
		return account.RoomOnDisk(kind, wab.Defaults(), []*account.Account{d.disk.account}), "the free disk space"
	}
	if d.sink.able.OneByOne {
		opts.Linger = busyLinger
	}
	if o.Concurrency == 1 {
		opts.MaxInFlight = 1 // which keeps the order
	}
	return opts
}

// pushesEnded is called whenever no push is under way any more.
func (d *delivery) pushesEnded() {
	if d.sink.able.OneByOne {
		d.drain.EndLinger()
	}
}

func (d *delivery) stop() error {
	d.cancel()
	d.running.Wait()
	d.report()
	return d.err
}

// watch does no I/O, so that a loss is logged even if the disk hangs.
func (d *delivery) watch(ctx context.Context) {
	for beat.Sleep(ctx, beat.Delay(0)) {
		d.report()
	}
}

// report logs new losses and missing order keys, and tells the sink its backlog.
func (d *delivery) report() {
	st := d.disk.stats()
	if st.Lost > d.lost {
		d.disk.unlimited.Error("stored records are lost, and will never be delivered", "records", st.Lost)
	}
	d.lost = st.Lost
	damages := d.disk.letters.Stats().Damages
	if damages > d.damages {
		d.disk.unlimited.Error("the dead-letter store is damaged, so parked records or dead letters may be lost",
			"regions", damages)
	}
	d.damages = damages
	drained := d.drain.Stats()
	hasKeyless := slices.ContainsFunc(drained.Shards, func(s drain.ShardStats) bool { return s.WithoutKey > 0 })
	if hasKeyless && !d.keyless {
		d.disk.unlimited.Warn("some records have no readable order key, so they keep no order; check Options.OrderKey")
	}
	d.keyless = hasKeyless
	// The store counts the damage that it finds at the start. Later, only the drain's reads meet any.
	retries := drained.Requeued
	if retries.LastErrorAt.After(d.checked) && strings.HasPrefix(retries.LastError, "deadletter:") {
		d.disk.log.Error("cannot read or change a parked record; if it is damaged, the next start counts it as lost",
			"error", retries.LastError)
	}
	d.checked = retries.LastErrorAt
	if tell := d.sink.able.Backlog; tell != nil {
		tell(uint64(st.Waiting))
	}
}

// tend frees the space of delivered letters, and delivers quarantined records that have become readable.
func (d *delivery) tend(ctx context.Context, keyed bool) {
	disk := d.disk
	own := account.Recipient{Account: disk.account, Keyed: func() bool { return keyed }, Log: disk.log}
	seen := datadir.Fingerprint(nil)
	for {
		files, _ := disk.data.ReadDir(quarantine.Dir) // the log reports the error
		if now := datadir.Fingerprint(files); now != seen {
			seen = now
			account.Reclaim(ctx, disk.data, nil, disk.log, []account.Recipient{own})
		}
		if !beat.Sleep(ctx, beat.Delay(0)) {
			return
		}
		if err := disk.letters.Compact(ctx); err != nil && ctx.Err() == nil {
			disk.log.Warn("cannot free or reserve space in the dead-letter queue; retrying", "error", err)
		}
	}
}

// lastError returns the latest failure since Open, or "".
func (d *delivery) lastError() string {
	st := d.drain.Stats()
	latest := st.Requeued
	for _, s := range st.Shards {
		if s.LastErrorAt.After(latest.LastErrorAt) {
			latest = s
		}
	}
	return latest.LastError
}
