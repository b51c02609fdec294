package engine

import (
	"context"
	"time"

	"github.com/weir-agent/weir/internal/base/beat"
	"github.com/weir-agent/weir/internal/base/stages"
)

// dlqWorker is the argument of drain.Drain.Work for the worker of the DLQ.
const dlqWorker = -1

// watchStages adds the WAL and the deliveries to the watch.
func (e *Engine) watchStages() {
	for n, shard := range e.wal.Shards() {
		e.Watch.Add(stages.ID{Kind: stages.Commit, Shard: n}, func() stages.Work {
			commit, _ := shard.Work()
			return commit
		})
		e.Watch.Add(stages.ID{Kind: stages.Housekeeper, Shard: n}, func() stages.Work {
			_, housekeeping := shard.Work()
			return housekeeping
		})
		for _, d := range e.Deliveries {
			e.Watch.Add(stages.ID{Kind: stages.Drain, Name: d.Name, Shard: n}, d.workOf(n))
		}
	}
	for _, d := range e.Deliveries {
		e.Watch.Add(stages.ID{Kind: stages.DLQWorker, Name: d.Name}, d.workOf(dlqWorker))
	}
}

// workOf follows a worker from one drain to the next.
func (d *Delivery) workOf(worker int) func() stages.Work {
	return func() stages.Work { return d.State().drain.Work(worker) }
}

// logStalls runs the watch. It does no I/O on the data directory, and needs no status, because either may hang.
func (e *Engine) logStalls(ctx context.Context) {
	for beat.Sleep(ctx, beat.Delay(0)) {
		for _, s := range e.Watch.Look(time.Now()) {
			attrs := e.describe(s)
			switch {
			case !s.Lasts():
				e.opts.Unlimited.Info("a stall has ended", attrs...)
			case s.Kind == stages.Reload || s.Kind == stages.Erasure:
				e.opts.Unlimited.Warn("a command is slow, and delivery may wait for it", attrs...)
			default:
				e.opts.Unlimited.Error("a stage is stalled: work waits, and none finishes", attrs...)
			}
		}
	}
}

func (e *Engine) describe(s stages.Stall) []any {
	attrs := []any{"stage", s.Kind.String(), "since", s.From.Format(time.RFC3339)}
	switch s.Kind {
	case stages.Disk, stages.DiskRead:
		return append(attrs, "dir", e.opts.Path, "operation", s.Name)
	case stages.Source:
		return append(attrs, "source", s.Name, "path", s.Subject)
	case stages.Listener, stages.Secret:
		return append(attrs, "source", s.Name, "subject", s.Subject)
	case stages.Reload, stages.Erasure:
		return attrs
	case stages.Drain:
		return append(attrs, "sink", s.Name, "shard", s.Shard)
	case stages.DLQWorker:
		return append(attrs, "sink", s.Name)
	}
	return append(attrs, "shard", s.Shard)
}
