package send

import (
	"time"

	"github.com/weir-agent/weir/drain/internal/pace"
)

// stop lets no more calls start, and cancels those that still run after grace.
func (l *Loop) stop(grace time.Duration) {
	l.stopping.Store(true)
	l.stopAsked = nil
	l.cancelAt = time.Now().Add(grace)
	l.exitAt = time.Now().Add(l.sender.StopTimeout)
}

// stopGracefully leaves canceled calls a tenth of the time to return.
// With a cutoff, it runs twice: when the stop is asked for, and at the cutoff.
func (l *Loop) stopGracefully() {
	tenth := l.sender.StopTimeout / 10
	switch cutoff := l.sender.Cutoff; {
	case cutoff == nil:
		l.stop(9 * tenth)
	case !l.Stopping():
		l.stopping.Store(true)
		l.stopAsked = cutoff
	default:
		l.stop(0)
		l.exitAt = time.Now().Add(tenth)
	}
}

func (l *Loop) thenStop(interrupt func()) (event func()) {
	return func() {
		interrupt()
		l.stop(0)
	}
}

// continueStop takes the step of a stop that is due, and reports whether the stop is complete.
func (l *Loop) continueStop(busy bool, now time.Time) bool {
	if !l.stopping.Load() {
		return false
	}
	allReturned := l.Status().Quiet() && l.abandoned == 0 && !busy
	if awaitsCutoff := l.exitAt.IsZero(); awaitsCutoff {
		return allReturned
	}
	if !now.Before(l.cancelAt) {
		l.cancel()
		l.cancelAt = time.Time{}
	}
	return allReturned || !now.Before(l.exitAt)
}

// Close ends the loop. It waits for its goroutines for up to HangGrace, or until the end of a stop.
func (l *Loop) Close() {
	l.cancel()
	close(l.exited)
	for c := range l.calls {
		c.watchdog.Stop()
		l.sender.Pacer.end(l.worker.Waker, c.permit, pace.Answer{}, time.Now())
	}
	l.sender.Pacer.leave(l.worker.Waker)

	done := make(chan struct{})
	go func() {
		l.wg.Wait()
		close(done)
	}()
	l.timer.Reset(l.sender.HangGrace)
	defer l.timer.Stop()
	if !l.exitAt.IsZero() {
		l.timer.Reset(time.Until(l.exitAt))
	}
	select {
	case <-done:
	case <-l.timer.C:
	}
	l.worker.Turn.Wait()
}
