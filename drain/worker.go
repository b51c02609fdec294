package drain

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/weir-agent/weir/drain/internal/send"
	"github.com/weir-agent/weir/drain/internal/shard"
	"github.com/weir-agent/weir/drain/internal/wait"
	"github.com/weir-agent/weir/internal/base/beat"
)

// worker is a goroutine of the drain: that of a shard, or that of the retry queue. It survives a panic in its loop.
type worker struct {
	send.Worker
	meter           *meter
	restartInterval time.Duration
}

func newWorker(shard int, opts *Options) worker {
	turns := opts.Host.Turns
	m := newMeter(shard, opts.Observer)
	return worker{
		Worker:          send.Worker{Waker: wait.NewWaker(), Turn: turns.Join(), Reporter: m, Activity: new(send.Activity)},
		meter:           m,
		restartInterval: opts.RestartInterval,
	}
}

// supervise calls run until ctx is done or run fails. After a panic it calls run again.
func (w *worker) supervise(ctx context.Context, run func(context.Context) error) error {
	for {
		w.Turn.Wait()
		err := w.recovering(ctx, run)
		if ctx.Err() != nil {
			return nil
		}
		if err == nil {
			continue
		}
		w.meter.setState(Failed, err.Error())
		if !errors.Is(err, shard.ErrPanicked) {
			return fmt.Errorf("drain: shard %d: %w", w.meter.shard, err)
		}
		beat.Sleep(ctx, w.restartInterval)
	}
}

func (w *worker) recovering(ctx context.Context, run func(context.Context) error) (err error) {
	defer func() {
		if v := recover(); v != nil {
			err = w.meter.Panicked(false, v)
		}
	}()
	defer w.meter.loopEnded()
	return run(ctx)
}
