package sinks

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/weir-agent/weir/wab/record"
)

// funcConcurrency is the most calls of a Func that a drain makes at a time.
const funcConcurrency = 16

// Func is a sink that calls a function for each record. Up to 16 calls run concurrently, so records can arrive in any
// order unless the drain has an order key. The result decides what becomes of the record:
//
//	nil                    it is delivered, and deleted
//	from Permanent         it becomes a dead letter
//	from RetryAfter        it is retried, after a pause of all calls
//	any other, or a panic  it is retried with exponential backoff
//
// A record that keeps failing while others succeed is parked, so that it does not block them, and in the end becomes a
// dead letter. An outage makes no dead letters, however long it lasts.
//
// The function must return once ctx is done. By default, that is after a minute, or about five seconds after delivery
// is told to stop. It must not change r.Payload, or keep it after it has returned. A crash can repeat a call, with the
// same r.ID. Package spool can give ctx a deadline, and waits for the result of a call that ignores it.
type Func func(ctx context.Context, r record.Record) error

// Permanent returns an error with which a Func rejects its record, because no retry can succeed. It may be wrapped
// further. Permanent(nil) is nil.
func Permanent(err error) error {
	if err == nil {
		return nil
	}
	return permanentError{err}
}

// RetryAfter returns an error with which a Func asks for a pause of at least d, as a Retry-After header does. By
// default, the drain limits the pause to ten minutes. The error may be wrapped further. RetryAfter(nil, d) is nil.
func RetryAfter(err error, d time.Duration) error {
	if err == nil {
		return nil
	}
	return delayError{err, d}
}

type permanentError struct{ error }

func (e permanentError) Unwrap() error { return e.error }

type delayError struct {
	error
	delay time.Duration
}

func (e delayError) Unwrap() error { return e.error }

// Abilities implements Able. They are those of an HTTP sink that sends a request for each record.
func (Func) Abilities() Abilities {
	return Abilities{
		OneByOne: true, KeepsOrder: true, ReportsProgress: true, IgnoresBatchKey: true,
		RequestsPerBatch: funcConcurrency, MaxRequests: funcConcurrency,
	}
}

// Deliver calls f for one record after the other. After a failure, the remaining records stay unsent.
func (f Func) Deliver(ctx context.Context, b Batch) []Outcome {
	out := Same(len(b.Records), Outcome{Verdict: Retry, Unsent: true, Reason: "not sent"})
	for i, r := range b.Records {
		isStopping := i > 0 && b.Stopping() // each call makes some progress
		if isStopping || ctx.Err() != nil {
			break
		}
		out[i] = f.call(ctx, r, b.Monitor)
		b.Progress()
		if out[i].Verdict != Delivered {
			break
		}
	}
	return out
}

// Close returns nil.
func (Func) Close() error { return nil }

// panicMonitor is a Monitor that counts and logs panics, as that of the drain does.
type panicMonitor interface{ Recovered(value any) }

// call recovers from a panic, because the drain would otherwise repeat the records that came before it.
func (f Func) call(ctx context.Context, r record.Record, monitor Monitor) (o Outcome) {
	if m, ok := monitor.(panicMonitor); ok {
		defer func() {
			if v := recover(); v != nil {
				m.Recovered(v)
				o = Outcome{Verdict: Retry, Reason: CleanReason(fmt.Sprint("the function panicked: ", v))}
			}
		}()
	}
	return outcomeOf(f(ctx, r))
}

func outcomeOf(err error) Outcome {
	if err == nil {
		return Outcome{Verdict: Delivered}
	}
	reason := cmp.Or(CleanReason(err.Error()), "the function failed")
	if _, ok := errors.AsType[permanentError](err); ok {
		return Outcome{Verdict: Reject, Isolated: true, Reason: reason}
	}
	if asked, ok := errors.AsType[delayError](err); ok {
		return Outcome{Verdict: Retry, Throttled: true, RetryAfter: max(asked.delay, 0), Reason: reason}
	}
	return Outcome{Verdict: Retry, TimedOut: errors.Is(err, context.DeadlineExceeded), Reason: reason}
}
