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
	done       <-chan struct{} // asks for a stop; nil once it has begun
	exited     chan struct{}   // closed when the loop has exited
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
		worker: w, drain: w.drain, opts: &w.drain.opts, calls: map[*call]bool{}, done: ctx.Done(),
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
	turn := l.drain.turns.Join()
	l.wg.Go(func() {
		turn.Wait()
		var err error
		defer func() {
			if v := recover(); v != nil {
				err = l.worker.panicked(false, v)
			}
			turn.Wait()
			l.post(func() {
				l.running--
				done(err)
			})
		}()
		err = work()
	})
}

// inputs are further sources of events. A nil channel is not read.
type inputs [3]<-chan func()

// await returns the next event, or nil if the loop was woken or the given time has come.
func (l *loop) await(in inputs, at time.Time) (event func()) {
	alarm := l.alarm(at)
	if l.worker.turn != nil {
		defer l.worker.turn.Wait()
		if event, ok := l.poll(in); ok {
			return event
		}
	}
	select {
	case <-l.done:
		event = l.stopWithGrace
	case event = <-l.events:
	case event = <-in[0]:
	case event = <-in[1]:
	case event = <-in[2]:
	case <-l.worker.wake:
	case <-alarm:
	}
	return event
}

// poll tries the channels of await in a fixed order, whereas select chooses at random.
func (l *loop) poll(in inputs) (event func(), ok bool) {
	if _, ok := tryReceive(l.done); ok {
		return l.stopWithGrace, true
	}
	for _, events := range [...]<-chan func(){l.events, in[0], in[1], in[2]} {
		if event, ok := tryReceive(events); ok {
			return event, true
		}
	}
	_, ok = tryReceive(l.worker.wake)
	return nil, ok
}

func tryReceive[T any](from <-chan T) (value T, ok bool) {
	select {
	case value = <-from:
		return value, true
	default:
		return value, false
	}
}

func (l *loop) stopWithGrace() { l.stop(l.opts.stopGrace()) }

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
	l.done = nil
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
		l.drain.pacer.end(l.worker, c.Permit, pace.Answer{}, time.Now())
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
	l.worker.turn.Wait()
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
