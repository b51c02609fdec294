package weidasink

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/internal/flow"
	"github.com/weir-agent/weir/sinks/internal/inorder"
	"github.com/weir-agent/weir/weida"
)

// A payload is written in chunks, so that a large record on a slow link shows progress. A chunk is
// twice the last one if that took less than quickChunk, and minChunk otherwise.
const (
	minChunk   = 8 << 10
	maxChunk   = 256 << 10
	quickChunk = 20 * time.Millisecond
)

// attempt is the state of one Deliver call.
type attempt struct {
	sink           *Sink
	ctx            context.Context
	batch          sinks.Batch
	out            []sinks.Outcome
	timer          *flow.Watch                   // cancels ctx if there is no progress
	wrote, writing atomic.Bool                   // a chunk was written since the last poll; one is being written
	chunk          atomic.Int64                  // size of the next chunk
	stop           atomic.Pointer[sinks.Outcome] // the failure that stopped sending
	started        chan exchange
	handovers      int // how often records have gone on to another receiver
}

// Deliver makes one attempt for each record of b. See sinks.Sink.
func (s *Sink) Deliver(parent context.Context, b sinks.Batch) []sinks.Outcome {
	if len(b.Records) == 0 {
		return nil
	}
	if err := s.connect(parent); err != nil {
		o := s.errorOutcome(err)
		o.Unsent = true
		return sinks.Same(len(b.Records), o)
	}
	ctx, cancel := context.WithCancelCause(parent)
	defer cancel(nil)
	a := &attempt{sink: s, batch: b, ctx: ctx, out: make([]sinks.Outcome, len(b.Records))}
	a.timer = flow.NewWatch(b.Progress, s.set.Timeout, a.poll, func() { cancel(errNoProgress) })
	a.timer.OnSlowUpload(b.Uploading)
	a.timer.Start(time.Now())
	defer a.timer.Stop()
	for i := range b.Records {
		if s.tooLarge(&b.Records[i]) {
			a.out[i] = s.tooLargeOutcome(&b.Records[i])
		}
	}
	inorder.SkipAfterRejection(b, a.out)
	understood := a.sendBatches()
	if !understood && b.KeepOrder {
		s.orderSupport.noteMissing()
		a.keepOnlyFirst()
		understood = a.sendBatches()
	}
	if !understood {
		s.noteOrder(a.order().IsSet())
		a.sendSingly()
	}
	a.fillUnsent()
	return inorder.Finish(b, a.out)
}

// write writes the whole body of a request.
func (a *attempt) write(t *weida.OutgoingTransfer, body []byte) (err error) {
	defer t.Cancel()
	for rest := body; len(rest) > 0 && err == nil; {
		size, began := max(int(a.chunk.Load()), minChunk), time.Now()
		chunk := rest[:min(len(rest), size)]
		rest = rest[len(chunk):]
		a.writing.Store(true)
		var n int
		n, err = t.Write(chunk)
		a.sink.written.Add(int64(n))
		a.writing.Store(false)
		a.wrote.Store(true)
		if time.Since(began) >= quickChunk {
			a.chunk.Store(minChunk)
		} else if len(chunk) == size {
			a.chunk.Store(int64(min(2*size, maxChunk)))
		}
	}
	if err == nil {
		_, err = t.Finish() // receipts are disabled
	}
	return err
}

// poll is the function of the flow.Watch.
func (a *attempt) poll() (moved, sent bool) {
	a.batch.Sent(a.sink, a.sink.written.Load())
	return a.wrote.Swap(false), !a.writing.Load()
}

// fillUnsent sets the outcomes of the records that were skipped after a failure stopped the attempt.
func (a *attempt) fillUnsent() {
	first := a.stop.Load()
	if first == nil {
		return
	}
	unsent := *first
	if unsent.Verdict == sinks.Split || unsent.Verdict == sinks.Reject {
		unsent = sinks.Outcome{Verdict: sinks.Retry}
	}
	unsent.Unsent = true
	unsent.Reason = sinks.CleanReason("not sent: " + first.Reason)
	for i := range a.out {
		if a.out[i].Verdict == sinks.Invalid {
			a.out[i] = unsent
		}
	}
}
