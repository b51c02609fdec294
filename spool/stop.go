package spool

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/weir-agent/weir/internal/base/units"
)

const (
	// Close cancels the calls after closePatience, and a function then has closeGrace to return.
	closePatience = 4500 * time.Millisecond
	closeGrace    = 500 * time.Millisecond
	// shutdownGrace is shorter, because it comes after the time that the caller has allowed.
	shutdownGrace = 50 * time.Millisecond
)

// Close stops the delivery, and closes the directory and the sink. It does not wait for the backlog, which stays for
// the next Open; call Wait first to deliver it.
//
// Calls to the sink get up to five seconds to finish, and what they have delivered is not repeated. Then their context
// is canceled, and Close no longer waits for them. Calling Close again returns the same result.
func (q *Queue) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), closePatience)
	defer cancel()
	q.close(ctx, closeGrace)
	return q.closeErr
}

// Shutdown is like Close, but running calls have until ctx ends, whether that is sooner or later. If it has to cancel
// any, its error wraps that of ctx, and their records are retried after the next Open. A canceled function gets 50 ms
// to return, and another sink 500 ms.
//
// The queue is closed and its lock released in either case, so Shutdown waits for the disk even after ctx has ended.
func (q *Queue) Shutdown(ctx context.Context) error {
	q.close(ctx, shutdownGrace)
	if q.canceledCalls == 0 || ctx.Err() == nil {
		return q.closeErr
	}
	calls := units.Count(int64(q.canceledCalls), "running call")
	return errors.Join(fmt.Errorf("spool: shutdown: canceled %s: %w", calls, ctx.Err()), q.closeErr)
}

// close returns once the queue is closed. With several callers, the first context to end cancels the calls.
func (q *Queue) close(ctx context.Context, grace time.Duration) {
	forget := context.AfterFunc(ctx, q.delivery.cancelCalls)
	defer forget()
	if q.closing.Swap(true) {
		<-q.released
		return
	}
	defer close(q.released)
	var stopped error
	q.canceledCalls, stopped = q.delivery.stop(grace)
	close(q.closed)
	q.logBacklog()
	q.changing.Lock()
	defer q.changing.Unlock()
	if err := errors.Join(stopped, q.storage.close(), q.delivery.sink.Close()); err != nil {
		q.closeErr = fmt.Errorf("spool: close: %w", err)
	}
}

// logBacklog covers a program that ends before its failures have lasted long enough to be logged as an outage.
func (q *Queue) logBacklog() {
	waiting := q.Stats().Waiting
	if why := q.delivery.lastError(); waiting > 0 && why != "" {
		q.log.Warn("closed with undelivered records; they are retried at the next start", "records", waiting,
			"last_failure", why)
	}
}
