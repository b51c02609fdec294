package drain

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"sync/atomic"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/drain/internal/turn"
)

// worker is a goroutine of the drain: that of a shard, or the retrier. It holds the state that survives a
// panic in its loop.
type worker struct {
	drain  *Drain
	number int
	meter  meter
	turn   turn.Turn
	wake   chan struct{} // capacity 1
}

func newWorker(d *Drain, number int) *worker {
	w := &worker{drain: d, number: number, turn: d.turns.Join(), wake: make(chan struct{}, 1)}
	w.meter.stats.Shard = number
	w.meter.latency = newLatency()
	return w
}

// shardWorker is the worker of a shard.
type shardWorker struct {
	*worker
	origin       *shardOrigin
	asides       chan func()
	discards     chan func()
	settingAside []*asideRequest
	discarding   *discardRequest // the request that ended the last session
	retryNow     atomic.Bool     // see Drain.RetryNow
}

// errPanicked is returned by a loop that panicked.
var errPanicked = errors.New("drain: the loop panicked")

// supervise calls run until ctx is done or run fails. After a panic it calls run again.
func (w *worker) supervise(ctx context.Context, run func(context.Context) error) error {
	for {
		w.turn.Wait()
		err := w.recovering(ctx, run)
		if ctx.Err() != nil {
			return nil
		}
		if err == nil {
			continue
		}
		w.setState(Failed, err.Error())
		if !errors.Is(err, errPanicked) {
			return fmt.Errorf("drain: shard %d: %w", w.number, err)
		}
		sleep(ctx, w.drain.opts.RestartInterval)
	}
}

func (w *worker) recovering(ctx context.Context, run func(context.Context) error) (err error) {
	defer func() {
		if v := recover(); v != nil {
			err = w.panicked(false, v)
		}
	}()
	return run(ctx)
}

// run runs a session, and then the Discard that has ended it.
func (w *shardWorker) run(ctx context.Context) error {
	err := w.recovering(ctx, w.runSession)
	if r := w.discarding; r != nil {
		w.discarding = nil
		w.discard(r)
	}
	return err
}

// setState sets the state and notifies the observer if it changed.
func (w *worker) setState(to State, why string) {
	changed := false
	w.meter.update(func(s *ShardStats) { changed, s.State = s.State != to, to })
	if f := w.drain.opts.Observer.Changed; f != nil && changed {
		f(w.number, to, why)
	}
}

// signal wakes the loop.
func (w *worker) signal() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// countLetters counts and reports letters that were stored. They are all parked, or all final.
func (w *worker) countLetters(letters []deadletter.Letter) {
	if len(letters) == 0 {
		return
	}
	parked := letters[0].Parked
	if !parked {
		for i := range letters {
			w.drain.workerOf(letters[i].Shard).meter.update(func(st *ShardStats) { st.Final++ })
		}
	}
	w.meter.update(func(st *ShardStats) {
		st.DeadLettered += uint64(len(letters))
		if parked {
			st.Parked += uint64(len(letters))
		}
	})
	observer := &w.drain.opts.Observer
	notify := observer.DeadLettered
	if parked && observer.Parked != nil {
		notify = observer.Parked
	}
	if notify != nil {
		notify(w.number, len(letters), letters[0].Reason)
	}
}

// panicked counts and reports a panic, and returns it as an error.
func (w *worker) panicked(inSink bool, value any) error {
	stack := debug.Stack()
	w.meter.update(func(s *ShardStats) {
		if inSink {
			s.SinkPanics++
		} else {
			s.LoopPanics++
		}
	})
	if f := w.drain.opts.Observer.Panicked; f != nil {
		f(w.number, inSink, value, stack)
	}
	err := fmt.Errorf("%w: %v", errPanicked, value)
	w.meter.recordError(err.Error(), err.Error(), time.Now())
	return err
}
