package engine

import (
	"context"
	"time"

	"github.com/weir-agent/weir/engine/tracking"
	"github.com/weir-agent/weir/internal/base/beat"
	"github.com/weir-agent/weir/internal/base/turn"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab/record"
)

// Track makes the records of a source copies, whose fate the source is told. Call it before Run, once for each such
// source. The records that the source stored in earlier runs are withdrawn.
func (e *Engine) Track(o tracking.Options) *tracking.Source {
	return e.tracker.AddSource(e.wal, o)
}

// IsTracked reports whether the records of a source are copies, which it can store again.
func (e *Engine) IsTracked(source record.Source) bool { return e.tracker.IsTracked(source) }

// tendCopies finds the copies that have vanished, and makes the drains remove the withdrawn ones without delay.
func (e *Engine) tendCopies(ctx context.Context, own turn.Turn) {
	shard := e.wal.Writable()[0].Stats().Shard
	for {
		begun := time.Now()
		finished := map[*tracking.Sink]tally.Ranges{}
		for _, d := range e.Deliveries {
			finished[d.copies] = d.account.Finished(shard)
		}
		e.tracker.Audit(finished)
		for _, d := range e.Deliveries {
			d.removeWithdrawn(ctx)
		}
		next := time.After(beat.Delay(readShare * time.Since(begun)))
		if !own.Await(ctx.Done(), e.tracker.Withdrawals(), next) {
			return
		}
	}
}

// removeWithdrawn leaves the removal to the drain, so that nothing counts as both delivered and withdrawn. The drain
// looks at a record only when it is due, so the dead letters are requeued, and a backoff is ended.
func (d *Delivery) removeWithdrawn(ctx context.Context) {
	if err := d.copies.RequeueWithdrawn(ctx); err != nil && ctx.Err() == nil {
		d.Log.Warn("cannot remove withdrawn records from the dead-letter queue; retrying", "error", err)
	}
	if d.copies.TakeNewlyWithdrawn() {
		d.RetryNow()
	}
}
