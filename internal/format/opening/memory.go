package opening

import (
	"context"
	"unicode/utf8"

	"github.com/weir-agent/weir/internal/format/storedhttp"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

// The drain limits the stored bytes in flight, but decompression and JSON escapes can multiply them. So a call to
// Deliver takes slots as its conversions grow, and keeps them until it returns:
//
//	memory beyond   takes
//	smallBytes      one of the sink's mediumSlots
//	mediumBytes     also the one slot that all sinks share
//
// Slots are taken in that order, so calls cannot deadlock. Each conversion has its own upper limit.
const (
	smallBytes  = 2 << 20
	mediumBytes = 12 << 20
	mediumSlots = 6
)

// lease is the slots of one call. It is not safe for concurrent use.
type lease struct {
	ctx   context.Context
	slots [2]chan struct{} // medium and large
	held  int
	err   error // the call has ended while it waited
}

type leaseKey struct{}

// ReserveIn returns the Reserve for the conversions of the call to Deliver that has ctx. Only that call's goroutine
// may use it.
func ReserveIn(ctx context.Context) storedhttp.Reserve {
	if l, ok := ctx.Value(leaseKey{}).(*lease); ok {
		return l.reserve
	}
	return storedhttp.Unlimited
}

func (l *lease) reserve(bytes int) error {
	thresholds := [...]int{smallBytes, mediumBytes}
	for l.err == nil && l.held < len(l.slots) && bytes > thresholds[l.held] {
		select {
		case l.slots[l.held] <- struct{}{}:
			l.held++
		case <-l.ctx.Done():
			l.err = l.ctx.Err()
		}
	}
	return l.err
}

func (l *lease) release() {
	for _, slot := range l.slots[:l.held] {
		<-slot
	}
}

var waitedForMemory = sinks.Outcome{
	Verdict: sinks.Retry, Unsent: true, Reason: "not sent: waited for the memory that other large records use",
}

// excuse keeps a conversion that got no memory from counting against its record.
func (l *lease) excuse(out []sinks.Outcome) []sinks.Outcome {
	if l.err == nil {
		return out
	}
	for i := range out {
		if out[i].Verdict == sinks.Reject {
			out[i] = waitedForMemory
		}
	}
	return out
}

// escaping reserves memory for a sink that may write payloads as JSON strings.
type escaping struct{ sinks.Sink }

func (s escaping) Deliver(ctx context.Context, b sinks.Batch) []sinks.Outcome {
	if ReserveIn(ctx)(escapeBytes(b.Records)) != nil {
		return sinks.Same(len(b.Records), waitedForMemory)
	}
	return s.Sink.Deliver(ctx, b)
}

// escapeBytes returns how much control characters add to the long records as JSON strings.
func escapeBytes(records []record.Record) (n int) {
	const longBytes = 16 << 10 // scanning shorter ones would slow down every delivery
	for i := range records {
		payload := records[i].Payload
		if len(payload) < longBytes || !utf8.Valid(payload) { // binary data is not escaped
			continue
		}
		for _, c := range payload {
			if c < ' ' && c != '\n' && c != '\r' && c != '\t' {
				n += len("u0000")
			}
		}
	}
	return n
}
