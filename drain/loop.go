package drain

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-agent/weir/drain/internal/pace"
)

// loop is one run of a worker's goroutine. That goroutine owns the worker's state and does no I/O. Sink
// calls and disk jobs run on others, and hand their results back through post.
type loop struct {
	worker     *worker
	drain      *Drain
	opts       *Options
	sinkCtx    context.Context // of sink calls and jobs
	cancelSink context.CancelFunc
	events     chan func()
	exited     chan struct{} // closed when the loop has exited
	timer      *time.Timer
	wg         sync.WaitGroup

	calls     map[*call]bool // in flight and not abandoned
	abandoned int            // abandoned calls that have not returned
	running   int            // jobs

	stopping atomic.Bool
	cancelAt time.Time // if stopping, when calls are canceled
	exitAt   time.Time // if stopping, when to stop waiting for them
}

// queuedEvents is how many results can wait for the loop without blocking their goroutines.
const queuedEvents = 64

func newLoop(ctx context.Context, w *worker) *loop {
	l := &loop{
		worker: w, drain: w.drain, opts: &w.drain.opts, calls: map[*call]bool{},
		events: make(chan func(), queuedEvents), exited: make(chan struct{}), timer: time.NewTimer(0),
	}
	l.sinkCtx, l.cancelSink = context.WithCancel(context.WithoutCancel(ctx))
	return l
}

// post runs f on the loop's goroutine, or drops it if the loop has exited.
func (l *loop) post(f func()) {
	select {
	case l.events <- f:
	case <-l.exited:
	}
}

// handle runs an event, and those that wait behind it.
func (l *loop) handle(event func()) {
	event()
	for range len(l.events) {
		(<-l.events)()
	}
}

// background runs work on another goroutine, and then done on the loop's.
func (l *loop) background(work func() error, done func(error)) {
	l.running++
	l.wg.Go(func() {
		var err error
		defer func() {
			if v := recover(); v != nil {
				err = l.worker.panicked(false, v)
			}
			l.post(func() {
				l.running--
				done(err)
			})
		}()
		err = work()
	})
}

// alarm is the last step before the loop waits. Its channel fires at the given time, unless that is zero.
func (l *loop) alarm(at time.Time) <-chan time.Time {
	l.drain.pacer.rest(l.worker)
	at = earliest(at, l.cancelAt, l.exitAt)
	l.timer.Stop()
	if !at.IsZero() {
		l.timer.Reset(time.Until(at))
	}
	return l.timer.C
}

// hung reports whether so many calls were abandoned that no more may start. That bounds the memory if
// the sink hangs for ever.
func (l *loop) hung() bool { return l.abandoned >= l.opts.MaxInFlight }

func (l *loop) maySend() bool { return !l.stopping.Load() && !l.drain.paused.Load() && !l.hung() }

// stop lets no more calls start, and cancels those that still run after grace.
func (l *loop) stop(grace time.Duration) {
	l.stopping.Store(true)
	l.cancelAt = time.Now().Add(grace)
	l.exitAt = time.Now().Add(l.opts.StopTimeout)
}

func (l *loop) quiet() bool { return len(l.calls) == 0 && l.running == 0 }

// continueStop takes the step of a stop that is due, and reports whether the stop is complete.
func (l *loop) continueStop(now time.Time) bool {
	if !l.stopping.Load() {
		return false
	}
	if !now.Before(l.cancelAt) {
		l.cancelSink()
		l.cancelAt = time.Time{}
	}
	allReturned := l.quiet() && l.abandoned == 0
	return allReturned || !now.Before(l.exitAt)
}

// close ends the loop. It waits for its goroutines for up to HangGrace, or until the end of a stop.
func (l *loop) close() {
	l.cancelSink()
	close(l.exited)
	for c := range l.calls {
		c.watchdog.Stop()
		l.drain.pacer.end(l.worker, c.Ticket, pace.Answer{}, time.Now())
	}
	l.drain.pacer.leave(l.worker)

	done := make(chan struct{})
	go func() {
		l.wg.Wait()
		close(done)
	}()
	l.timer.Reset(l.opts.HangGrace)
	defer l.timer.Stop()
	if l.stopping.Load() {
		l.timer.Reset(time.Until(l.exitAt))
	}
	select {
	case <-done:
	case <-l.timer.C:
	}
	l.worker.meter.update(func(st *ShardStats) {
		st.InFlight, st.InFlightRecords, st.Hung = 0, 0, 0
		st.NextAttempt, st.Oldest = time.Time{}, time.Time{}
	})
}

// earliest returns the earliest of the times that are not zero.
func earliest(times ...time.Time) (at time.Time) {
	for _, t := range times {
		if t.IsZero() {
			continue
		}
		if at.IsZero() || t.Before(at) {
			at = t
		}
	}
	return at
}
