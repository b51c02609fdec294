package daemon

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"github.com/weir-agent/weir/cmd/weir/internal/account"
	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/cmd/weir/internal/inventory"
	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/drain/fanout"
	"github.com/weir-agent/weir/ingest"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/chain"
	"github.com/weir-agent/weir/wab/quarantine"
	"github.com/weir-agent/weir/wab/segfile"
	"github.com/weir-agent/weir/wab/vfs"
)

func (d *Daemon) wabOptions(cfg config.Config) wab.Options {
	c := cfg.WAB
	routes, _ := inventory.ReadNumbers(c.Dir) // openRoutes reports the error
	return wab.Options{
		Shards: c.Shards, SegmentBytes: c.SegmentBytes, GroupRecords: c.GroupRecords, GroupBytes: c.GroupBytes,
		MaxBytes: c.MaxBytes, MinFreeBytes: minFreeBytes(&cfg), Codec: d.codec,
		WideSources: cfg.NeedsWideSources(&routes),
		Sources:     cfg.StoresSources(), Attest: c.Attest, ReadTimeout: c.ReadTimeout, Admit: d.admit,
		MaxWriters: c.MaxWriters, WriterIdleTime: c.WriterIdleTime, Retention: d.retention(&cfg),
		LazyCursorSync: cfg.IsEdge(),
		Observer: wab.Observer{
			Failed: func(shard int, step string, err error) {
				if step == "merge" {
					d.unlimited.Warn("two data directories were merged; weir delivers the records of both, perhaps "+
						"twice or out of order", "detail", err)
					return
				}
				d.log.Error("log operation failed", "shard", shard, "step", step, "error", err)
			},
			Attested: func(shard int, head chain.Sum, entries uint64) {
				d.unlimited.Info("attested", "shard", shard, "entries", entries, "head", head.String())
			},
			Recovered: func(shard int, step string) {
				d.log.Info("log operation recovered", "shard", shard, "step", step)
			},
			Skipping:     d.damage.Skipping,
			RetainedLost: d.noteRetainedLost,
			Damaged: func(shard int, dmg segfile.Damage) {
				if dmg.Unreadable {
					d.log.Error("skipped unreadable records; they are delivered once they can be read", "shard", shard,
						"segment", dmg.Segment, "records", dmg.Lost, "reason", dmg.Reason)
					return
				}
				if account.Torn(dmg) {
					d.log.Warn("skipped an incomplete write, as a crash leaves one; a copy is in quarantine", "shard", shard,
						"segment", dmg.Segment, "offset", dmg.Offset, "bytes", dmg.Length)
					return
				}
				d.log.Error("skipped damaged data; a copy is in quarantine", "shard", shard, "segment",
					dmg.Segment,
					"offset", dmg.Offset, "bytes", dmg.Length, "records_lost", dmg.Lost, "reason", dmg.Reason)
			},
		},
	}
}

// openRoutes gives each route a number, and stores the numbers before any record has a new one.
func (d *Daemon) openRoutes(cfg config.Config) (*inventory.Plan, error) {
	plan, err := inventory.NewPlan(d.data, d.codec, nil, cfg)
	if err != nil {
		return nil, err
	}
	d.routes = plan.Numbers
	d.records = d.routes.Opening(d.wab.Instance()).OnHost(cfg.Hostname)
	if !plan.Renumbered {
		return plan, nil
	}
	return plan, inventory.WriteNumbers(d.data, cfg.WAB.Dir, d.routes)
}

// openDeliveries opens the sinks.
func (d *Daemon) openDeliveries(plan *inventory.Plan, former cursors) error {
	cfg := plan.Config
	d.holds = d.findHolds(&cfg)
	replacesFormerSinks := !plan.UsesCursor(config.LogCursor) || len(d.holds) == 0
	if replacesFormerSinks {
		d.openConsumers(plan)
	}
	reports, _ := quarantine.List(d.data) // the log has just read them
	d.damage.Recall(reports)
	lost := make(chan error, 1)
	for _, s := range cfg.AllSinks() {
		v := &delivery{
			name: s.Name, sources: cfg.SourcesFor(s, d.routes), log: d.log, ended: make(chan error, 1), lost: lost,
			overLimit: make(chan struct{}, 1), downstream: &d.sources.Downstream,
		}
		outageLog := d.unlimited
		if cfg.LabelsSinks() {
			v.log, outageLog = d.log.With("sink", s.Name), outageLog.With("sink", s.Name)
		}
		v.outages = newOutages(outageLog, v.lastError)
		d.deliveries = append(d.deliveries, v)
		var err error
		if v.dead, err = d.openDeadLetters(cfg, filepath.Join(cfg.WAB.Dir, s.DeadLetterDir())); err != nil {
			return err
		}
		d.openAccount(v, cfg.CursorName(s), former)
		sink, err := d.openSink(s, v)
		if err != nil {
			return err
		}
		if err := v.open(sink, d.drainOptions(cfg, s, v)); err != nil {
			return err
		}
		if d.holds[s.Name] != "" {
			v.pause(true)
		}
	}
	d.rememberSink(&cfg)
	d.logHints(&cfg)
	d.lost = lost
	d.damage.Started()
	if replacesFormerSinks {
		d.closeFormerAccounts(plan, former)
	}
	d.rerouteLetters()
	return d.openRemoved(cfg)
}

// openSink returns a sink that takes records as the log stores them.
func (d *Daemon) openSink(s *config.Sink, v *delivery) (sinks.Sink, error) {
	if reason := d.holds[s.Name]; reason != "" {
		return heldSink{reason}, nil
	}
	sink, err := s.Open()
	if err != nil {
		return nil, err
	}
	able := sinks.AbilitiesOf(sink)
	d.sources.Downstream.Add(able, d.wab.Instance())
	if able.LogTo != nil {
		able.LogTo(v.log)
	}
	if able.Backlog != nil {
		able.Backlog(0) // an edge connects at its first report; the next status has the figure
	}
	wrapped := d.records.Wrap(v.watchContentType(s, sink))
	return keepReloader(wrapped, sink), nil
}

// openConsumers opens the named cursors, and warns about sinks that were removed.
func (d *Daemon) openConsumers(plan *inventory.Plan) {
	d.consumers = fanout.Open(fanout.Options{
		FS: d.data, Log: d.wab, Names: slices.Sorted(maps.Keys(plan.Sources)), Sources: plan.Sources,
		Failed: func(name string, shard int, err error) {
			d.log.Warn("cannot read or store a sink's cursor; more records may be redelivered after a restart",
				"sink", name, "shard", shard, "error", err)
		},
	})
	for _, r := range d.consumers.Removed() {
		d.unlimited.Warn("a sink was removed from the configuration; its backlog goes to the sinks that take its "+
			"sources", "sink", r.Name, "records", r.Records)
	}
}

func (d *Daemon) openDeadLetters(cfg config.Config, path string) (*deadletter.Store, error) {
	if err := makeDataDir(path); err != nil {
		return nil, err
	}
	dir, err := d.keepOpen(vfs.OpenPrivate(path))
	if err != nil {
		return nil, fmt.Errorf("dead letters: %w", err)
	}
	return deadletter.Open(dir, deadletter.Options{MaxBytes: cfg.Drain.DeadLetterBytes, Codec: d.codec})
}

func (d *Daemon) ingestConfig(cfg config.Config) ingest.Config {
	c := cfg.Socket
	c.MaxConnections = d.maxProducers
	c.Observer = ingest.Observer{AcceptFailed: func(err error) {
		d.log.Warn("cannot accept a connection; retrying", "error", err)
	}}
	return c
}
