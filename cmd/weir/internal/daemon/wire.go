package daemon

import (
	"fmt"
	"path/filepath"

	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/cmd/weir/internal/inventory"
	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/drain/fanout"
	"github.com/weir-agent/weir/ingest"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/chain"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/segfile"
)

func (d *Daemon) wabOptions(cfg config.Config) wab.Options {
	c := cfg.WAB
	free := c.MinFreeBytes
	if free == 0 {
		free = -1
	}
	routes, _ := inventory.ReadNumbers(c.Dir) // openRoutes reports the error
	return wab.Options{
		Shards: c.Shards, SegmentBytes: c.SegmentBytes, GroupRecords: c.GroupRecords, GroupBytes: c.GroupBytes,
		MaxBytes: c.MaxBytes, MinFreeBytes: free, Codec: d.codec, WideSources: cfg.NeedsWideSources(&routes),
		Sources: cfg.StoresSources(), Attest: c.Attest, ReadTimeout: c.ReadTimeout, Admit: d.admit,
		MaxWriters: c.MaxWriters, WriterIdleTime: c.WriterIdleTime,
		Observer: wab.Observer{
			Failed: func(shard int, step string, err error) {
				d.log.Error("log operation failed", "shard", shard, "step", step, "error", err)
			},
			Attested: func(shard int, head chain.Sum, entries uint64) {
				d.unlimited.Info("attested", "shard", shard, "entries", entries, "head", head.String())
			},
			Recovered: func(shard int, step string) {
				d.log.Info("log operation recovered", "shard", shard, "step", step)
			},
			Damaged: func(shard int, dmg segfile.Damage) {
				if dmg.Unreadable {
					d.log.Error("skipped unreadable records; they are delivered once they can be read", "shard", shard,
						"segment", dmg.Segment, "records", dmg.Lost, "reason", dmg.Reason)
					return
				}
				if torn(dmg) {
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
func (d *Daemon) openRoutes(cfg config.Config) error {
	stored, err := inventory.ReadNumbers(cfg.WAB.Dir)
	if err != nil {
		return err
	}
	if d.routes, err = inventory.Renumber(d.data, &cfg, d.codec, stored); err != nil || d.routes == stored {
		return err
	}
	return inventory.WriteNumbers(d.data, cfg.WAB.Dir, d.routes)
}

// openDeliveries opens the sinks. A single [sink] uses the log's cursor; each [[sink]] has its own.
func (d *Daemon) openDeliveries(cfg config.Config) error {
	several := len(cfg.Sinks) > 0
	d.openConsumers(cfg)
	lost := make(chan error, 1)
	for _, s := range cfg.AllSinks() {
		v := &delivery{
			name: s.Name, sources: cfg.SourcesFor(s, d.routes), log: d.log, ended: make(chan error, 1), lost: lost,
			overLimit: make(chan struct{}, 1),
		}
		outageLog := d.unlimited
		if several {
			v.log, outageLog = d.log.With("sink", s.Name), outageLog.With("sink", s.Name)
			for _, c := range d.consumers.Consumers(s.Name) {
				v.shards = append(v.shards, c)
			}
		} else {
			for _, shard := range d.wab.Shards() {
				v.shards = append(v.shards, shard)
			}
		}
		v.outages = newOutages(outageLog, v.lastError)
		d.deliveries = append(d.deliveries, v)
		var err error
		if v.dead, err = d.openDeadLetters(cfg, filepath.Join(cfg.WAB.Dir, s.DeadLetterDir())); err != nil {
			return err
		}
		sink, err := s.Open()
		if err != nil {
			return err
		}
		if err := v.open(sink, d.drainOptions(cfg, s, v)); err != nil {
			return err
		}
	}
	d.lost = lost
	d.rerouteLetters()
	return d.openRemoved(cfg)
}

// openConsumers opens the cursors of each [[sink]], and warns about sinks that were removed.
func (d *Daemon) openConsumers(cfg config.Config) {
	var names []string
	sources := map[string]record.SourceSet{}
	for i := range cfg.Sinks {
		names = append(names, cfg.Sinks[i].Name)
		sources[cfg.Sinks[i].Name] = cfg.SourcesFor(&cfg.Sinks[i], d.routes)
	}
	d.consumers = fanout.Open(fanout.Options{
		FS: d.data, Log: d.wab, Names: names, Sources: sources,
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
	dir, err := d.openDir(path)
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
