package send

import (
	"sync"
	"time"

	"github.com/weir-agent/weir/drain/internal/wait"
)

// Task is the work of a loop.
type Task struct {
	// Step starts every call and job that is ready.
	Step func(now time.Time) Next
	// Lock, unless it is nil, is held during each step and each event.
	Lock sync.Locker
}

// Next says what a loop waits for after a step, beside the results of its calls and jobs. A nil channel is not read.
type Next struct {
	// At is the latest time of the next step, unless it is zero.
	At time.Time
	// Input and Commands have further events.
	Input    <-chan func()
	Commands <-chan func()
	// Interrupts has events that also stop the loop, and cancel its calls at once. A loop takes none while it stops.
	Interrupts <-chan func()
	// Busy makes a stop wait as it does for a call in flight.
	Busy bool
	// Done ends the loop without waiting for anything.
	Done bool
}

// Run takes steps until the task is done, or a stop is complete.
func (l *Loop) Run(task Task) {
	for {
		now := time.Now()
		var next Next
		task.locked(func() { next = task.Step(now) })
		if l.continueStop(next.Busy, now) || next.Done {
			return
		}
		willWake := !next.At.IsZero() || next.Busy
		l.worker.Activity.sleep(willWake)
		event := l.await(next)
		l.worker.Turn.Wait()
		l.worker.Activity.wake()
		if event != nil {
			task.locked(func() { l.handle(event) })
		}
	}
}

func (t Task) locked(f func()) {
	if t.Lock != nil {
		t.Lock.Lock()
		defer t.Lock.Unlock()
	}
	f()
}

// handle runs an event, and the results that are waiting, so that they share one step.
func (l *Loop) handle(event func()) {
	event()
	for range len(l.events) {
		(<-l.events)()
	}
}

// await returns the next event, or nil if the loop was woken or a deadline has come.
func (l *Loop) await(next Next) (event func()) {
	l.sender.Pacer.sleep(l.worker.Waker)
	l.timer.Stop()
	if at := wait.Earliest(next.At, l.cancelAt, l.exitAt); !at.IsZero() {
		l.timer.Reset(time.Until(at))
	}
	if l.Stopping() {
		next.Interrupts = nil
	}
	if isSimulated := l.worker.Turn != nil; isSimulated {
		if event, ok := l.poll(next); ok {
			return event
		}
	}
	select {
	case <-l.stopAsked:
		event = l.stopGracefully
	case event = <-l.events:
	case event = <-next.Input:
	case event = <-next.Commands:
	case interrupt := <-next.Interrupts:
		event = l.thenStop(interrupt)
	case <-l.worker.Waker:
	case <-l.timer.C:
	}
	return event
}

// poll tries the channels of await in a fixed order, whereas select chooses at random.
func (l *Loop) poll(next Next) (event func(), ok bool) {
	if _, ok := tryReceive(l.stopAsked); ok {
		return l.stopGracefully, true
	}
	for _, events := range []<-chan func(){l.events, next.Input, next.Commands} {
		if event, ok := tryReceive(events); ok {
			return event, true
		}
	}
	if interrupt, ok := tryReceive(next.Interrupts); ok {
		return l.thenStop(interrupt), true
	}
	_, ok = tryReceive(l.worker.Waker)
	return nil, ok
}

// StopIsAsked is like Stopping, but is true even before the loop has noticed the stop.
func (l *Loop) StopIsAsked() bool {
	_, isAsked := tryReceive(l.stopAsked)
	return isAsked || l.Stopping()
}

func tryReceive[T any](from <-chan T) (value T, ok bool) {
	select {
	case value = <-from:
		return value, true
	default:
		return value, false
	}
}
