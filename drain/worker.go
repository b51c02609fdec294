package drain

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"time"

	"github.com/weir-agent/weir/drain/internal/policy"
)

// worker drains one origin. It holds the state that survives a panic in its loop; the rest is in
// session.
type worker struct {
	drain  *Drain
	origin origin
	number int
	meter  meter
	wake   chan struct{} // capacity 1; wakes the loop after Pause, Resume or news
	asides chan *asideRequest

	discards   chan *discardRequest
	discarding *discardRequest // the request that ended the last session; owned by run
}

// errPanicked is returned by a session that panicked.
var errPanicked = errors.New("drain: the loop panicked")

// run drains until ctx is done or the log is closed. After a panic it restarts from the cursor.
func (w *worker) run(ctx context.Context) error {
	for {
		err := w.runSession(ctx)
		if r := w.discarding; r != nil {
			w.discarding = nil
			w.discard(r)
			if err == nil && ctx.Err() == nil {
				continue
			}
		}
		if ctx.Err() != nil || err == nil {
			return nil
		}
		w.setState(Failed, err.Error())
		if !errors.Is(err, errPanicked) {
			return err
		}
		sleep(ctx, w.drain.opts.RestartInterval)
	}
}

// setState sets the state and notifies the observer if it changed.
func (w *worker) setState(to State, why string) {
	changed := false
	w.meter.update(func(s *ShardStats) { changed, s.State = s.State != to, to })
	if f := w.drain.opts.Observer.Changed; f != nil && changed {
		f(w.number, to, why)
	}
}

// runSession runs the loop once, starting at the cursor.
func (w *worker) runSession(ctx context.Context) (err error) {
	sinkCtx, cancelSink := context.WithCancel(context.WithoutCancel(ctx))
	feedCtx, stopFeed := context.WithCancel(ctx)
	s := &session{
		worker: w, opts: &w.drain.opts, sinkCtx: sinkCtx, cancelSink: cancelSink,
		gate: newGate(&w.drain.opts, w.drain.oneByOne, w.drain.mostInFlight), state: w.firstState(),
		events: make(chan func()), batches: make(chan batch), exited: make(chan struct{}),
	}
	defer func() {
		if v := recover(); v != nil {
			err = w.panicked(false, v)
		}
		stopFeed()
		cancelSink()
		close(s.exited)
		s.waitGoroutines()
		for _, r := range s.asides {
			r.result <- ErrNotInTheWay
		}
		w.meter.update(func(s *ShardStats) {
			s.InFlight, s.InFlightRecords, s.Hung, s.NextAttempt, s.Oldest = 0, 0, 0, time.Time{}, time.Time{}
		})
	}()
	var f feed
	f, s.at, s.finished = w.origin.open()
	s.read, s.scout.order = s.at, s.state.Order
	s.wg.Go(func() { s.runFeed(feedCtx, f) })
	s.loop(ctx)
	return s.err
}

// firstState returns what the policy knows at the start. Its credit leaves out the records that are
// parked already, so that restarts during an outage do not park more and more.
func (w *worker) firstState() policy.State {
	d := w.drain
	s := policy.State{OneByOne: d.oneByOne, Credit: max(policy.Credit-int(d.dead.Stats().Parked), 0)}
	switch {
	case w.number == requeueWorker:
		s.Credit = policy.Credit
		return s.ForLetters()
	case d.opts.NeverOvertake:
		s.Order = policy.Always
	case d.opts.MaxInFlight == 1:
		s.Order = policy.Mostly
	}
	return s
}

// signal wakes the loop.
func (w *worker) signal() { signal(w.wake) }

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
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
