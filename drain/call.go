package drain

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/weir-agent/weir/drain/internal/pace"
	"github.com/weir-agent/weir/internal/order"
	"github.com/weir-agent/weir/sinks"
)

// serialTime is for how long a serial call starts new requests. Its records are confirmed when it returns,
// so this bounds what a kill repeats if the endpoint suddenly slows down.
const serialTime = 250 * time.Millisecond

var errNoProgress = fmt.Errorf("no progress for drain.sink_timeout: %w", context.DeadlineExceeded)

// call is a call to Sink.Deliver. It implements sinks.Monitor.
type call struct {
	*pace.Permit
	loop      *loop
	records   int
	rule      order.Rule
	cancel    context.CancelCauseFunc
	watchdog  *time.Timer
	moved     atomic.Int64 // the time from the start to the last progress
	requested atomic.Bool  // AwaitRequest has been called
	// finish applies the result, and says what it means for the pace.
	finish func(result) pace.Failure
}

// Progress implements sinks.Monitor.
func (c *call) Progress() { c.moved.Store(int64(time.Since(c.Started))) }

// Stopping implements sinks.Monitor.
func (c *call) Stopping() bool {
	to := c.loop.drain.to
	longEnough := to.serial() && time.Since(c.Started) >= serialTime
	// A sink that merges records into requests leaves the rest to a later call, which waits for the rate limit.
	turnIsOver := to.serial() && !to.OneByOne && to.rates.Requests > 0
	return longEnough || turnIsOver || c.loop.stopping.Load()
}

// deadline returns when the call times out, unless it makes progress.
func (c *call) deadline() time.Time {
	return c.Started.Add(time.Duration(c.moved.Load()) + c.loop.opts.SinkTimeout)
}

// permit asks the pace for a call of that size. See pacer.start.
func (l *loop) permit(lane pace.Lane, kind pace.Kind, size pace.Size, now time.Time) (*pace.Permit, time.Time) {
	return l.drain.pacer.start(l.worker, lane, kind, size, l.drain.to.requests(size.Records), now)
}

// call delivers b on another goroutine. It calls finish once, on the loop's, even if the sink panics or
// never returns.
func (l *loop) call(t *pace.Permit, b sinks.Batch, rule order.Rule, finish func(result) pace.Failure) {
	to := l.drain.to
	ctx, cancel := context.WithCancelCause(l.sinkCtx)
	c := &call{Permit: t, loop: l, records: len(b.Records), rule: rule, cancel: cancel, finish: finish}
	turn, watchdog := l.drain.turns.Join(), l.drain.turns.Join()
	c.watchdog = time.AfterFunc(l.opts.SinkTimeout, func() {
		watchdog.Wait()
		l.post(c.watch)
	})
	l.calls[c] = true
	l.worker.meter.update(func(st *ShardStats) { st.Attempts++ })
	b.Monitor = c
	b.Serial = to.serial()
	b.KeepOrder = rule.StopsAtFailure()
	l.wg.Go(func() {
		turn.Wait()
		var out []sinks.Outcome
		defer func() {
			if v := recover(); v != nil {
				_ = l.worker.panicked(true, v) // the outcomes carry the error
				out = c.retryAll(fmt.Sprintf("the sink panicked: %v", v))
			}
			ended := time.Now()
			l.post(func() { c.returned(out, ended) })
		}()
		if !to.ReportsProgress {
			var stop context.CancelFunc
			ctx, stop = context.WithDeadline(ctx, c.deadline())
			defer stop()
		}
		out = to.Deliver(ctx, b)
	})
}

func (c *call) retryAll(why string) []sinks.Outcome {
	return sinks.Same(c.records, sinks.Outcome{Verdict: sinks.Retry, Reason: why})
}

// returned handles the return of Deliver. The outcomes of an abandoned call are ignored, because its
// records were already scheduled for a retry.
func (c *call) returned(out []sinks.Outcome, now time.Time) {
	l := c.loop
	c.cancel(nil)
	if !l.calls[c] {
		l.abandoned--
		return
	}
	if !validOutcomes(out, c.records) {
		l.worker.meter.update(func(st *ShardStats) { st.BadOutcomes++ })
		out = c.retryAll(fmt.Sprintf("the sink returned missing or invalid outcomes: %d for %d records", len(out),
			c.records))
	}
	c.end(out, now)
}

// watch cancels a call without progress, and abandons it if it still runs HangGrace later.
func (c *call) watch() {
	l, now := c.loop, time.Now()
	overdue := now.Sub(c.deadline())
	switch {
	case !l.calls[c]:
	case overdue < 0:
		c.watchdog.Reset(-overdue)
	case overdue < l.opts.HangGrace:
		if l.drain.to.ReportsProgress { // any other has a context with this deadline
			c.cancel(errNoProgress)
		}
		c.watchdog.Reset(l.opts.HangGrace - overdue)
	default:
		c.cancel(errNoProgress)
		l.abandoned++
		l.worker.meter.update(func(st *ShardStats) { st.Timeouts++ })
		c.end(c.retryAll(fmt.Sprintf("the sink did not return within %v", l.opts.SinkTimeout+l.opts.HangGrace)), now)
	}
}

func (c *call) end(out []sinks.Outcome, now time.Time) {
	l := c.loop
	v := groupOutcomes(out, circumstances{
		timedOut: !now.Before(c.deadline()),
		canceled: l.sinkCtx.Err() != nil,
		strict:   c.rule.Strict(),
	})
	v.permit = c.Permit
	v.ended = now
	v.wait = min(v.wait, l.opts.RetryAfterMax)
	l.report(v)

	a := pace.Answer{Accepted: l.drain.to.requests(v.delivered), Failure: c.finish(v), Refusal: v.refusal()}
	if a.Failure != pace.None {
		a.RetryAfter = v.wait
	} else if v.slowDown {
		a.Failure = pace.Throttled
	}
	c.watchdog.Stop()
	delete(l.calls, c)
	l.drain.pacer.end(l.worker, c.Permit, a, now)
}

// report tells the operator what went wrong in a call.
func (l *loop) report(v result) {
	if v.worst.Verdict != sinks.Invalid {
		l.worker.meter.recordError(v.worst.Verdict.String()+": "+v.worst.Reason, cause(v.worst), v.ended)
	}
	if v.discarded == 0 {
		if notify := l.opts.Observer.Warned; notify != nil && v.warning != "" {
			notify(l.worker.number, v.warning)
		}
		return
	}
	l.worker.meter.update(func(st *ShardStats) { st.ItemsDiscarded += uint64(v.discarded) })
	if notify := l.opts.Observer.ItemsDiscarded; notify != nil {
		notify(l.worker.number, v.discarded, v.whyDiscarded)
	}
}
