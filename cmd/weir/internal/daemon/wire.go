package daemon

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/drain/fanout"
	"github.com/weir-agent/weir/ingest"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/chain"
	"github.com/weir-agent/weir/wab/segfile"
	"github.com/weir-agent/weir/wab/vfs"
)

func (d *Daemon) wabOptions(cfg config.Config) wab.Options {
	c := cfg.WAB
	free := c.MinFreeBytes
	if free == 0 {
		free = -1
	}
	return wab.Options{
		Shards: c.Shards, SegmentBytes: c.SegmentBytes, GroupRecords: c.GroupRecords, GroupBytes: c.GroupBytes,
		MaxBytes: c.MaxBytes, MinFreeBytes: free, Codec: d.codec,
		Sources: cfg.RoutesBySource(), Attest: c.Attest,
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
				d.log.Error("skipped damaged data; a copy is in quarantine", "shard", shard, "segment",
					dmg.Segment,
					"offset", dmg.Offset, "bytes", dmg.Length, "records_lost", dmg.Lost, "reason", dmg.Reason)
			},
		},
	}
}

// openDeliveries opens the sinks. A single [sink] uses the log's cursor; each [[sink]] has its own.
func (d *Daemon) openDeliveries(cfg config.Config) error {
	several := len(cfg.Sinks) > 0
	d.openConsumers(cfg)
	lost := make(chan error, 1)
	for _, s := range cfg.AllSinks() {
		v := &delivery{
			name: s.Name, sources: cfg.SourcesFor(s), log: d.log, ended: make(chan error, 1), lost: lost,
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
		if v.dead, err = d.openDeadLetters(cfg, s); err != nil {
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
	return d.warnOrphanedLetters(cfg)
}

// warnOrphanedLetters warns about dead letters whose sink is no longer configured.
func (d *Daemon) warnOrphanedLetters(cfg config.Config) error {
	entries, err := d.data.ReadDir(".")
	if err != nil {
		return err
	}
	for _, e := range entries {
		name, ok := config.ParseDeadLetterDir(e.Name)
		if !ok || slices.ContainsFunc(cfg.AllSinks(), func(s *config.Sink) bool { return s.Name == name }) {
			continue
		}
		dir, err := vfs.OpenDir(filepath.Join(cfg.WAB.Dir, e.Name))
		if err != nil {
			return fmt.Errorf("dead letters: %w", err)
		}
		store, err := deadletter.Open(dir, deadletter.Options{Codec: d.codec, ReadOnly: true})
		if err != nil {
			d.log.Warn("cannot read the dead letters of a removed sink", "sink", name, "error",
				errors.Join(err, dir.Close()))
			continue
		}
		if n := store.Stats().Letters; n > 0 {
			d.log.Warn("a removed sink still has dead letters; a sink configured with the same name will inherit them",
				"sink", name, "letters", n, "command", "weir deadletter list --sink-name "+name)
		}
		if err := errors.Join(store.Close(), dir.Close()); err != nil {
			return fmt.Errorf("dead letters: %w", err)
		}
	}
	return nil
}

// openConsumers opens the cursors of each [[sink]], and warns about sinks that were removed.
func (d *Daemon) openConsumers(cfg config.Config) {
	var names []string
	for i := range cfg.Sinks {
		names = append(names, cfg.Sinks[i].Name)
	}
	d.consumers = fanout.Open(fanout.Options{
		FS: d.data, Log: d.wab, Names: names,
		Failed: func(name string, shard int, err error) {
			d.log.Warn("cannot read or store a sink's cursor; more records may be redelivered after a restart",
				"sink", name, "shard", shard, "error", err)
		},
	})
	for _, r := range d.consumers.Removed() {
		d.log.Warn("a sink was removed from the configuration; its backlog is delivered only to the remaining sinks",
			"sink", r.Name, "records", r.Records)
	}
}

func (d *Daemon) openDeadLetters(cfg config.Config, s *config.Sink) (*deadletter.Store, error) {
	path := filepath.Join(cfg.WAB.Dir, s.DeadLetterDir())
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
