package weidasink

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-agent/weir/internal/flow"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/weida"
)

// A payload is written in chunks, so that a large record on a slow link shows progress. A chunk is
// twice the last one if that took less than quickChunk, and minChunk otherwise.
const (
	minChunk   = 8 << 10
	maxChunk   = 256 << 10
	quickChunk = 20 * time.Millisecond
)

// attempt is the state of one Deliver call. A background goroutine opens an exchange for each
// record in order, and the calling goroutine reads the confirms in the same order.
type attempt struct {
	sink           *Sink
	ctx            context.Context
	call           *flow.Call
	timer          *flow.Watch                   // cancels ctx if there is no progress
	wrote, writing atomic.Bool                   // a chunk was written since the last poll; one is being written
	chunk          atomic.Int64                  // size of the next chunk
	stop           atomic.Pointer[sinks.Outcome] // the failure that stopped sending
	started        chan exchange
}

// exchange is a record in flight.
type exchange struct {
	at     int
	began  time.Time
	record *record.Record
	reply  *weida.ReplyStream // nil if the exchange could not be opened
	err    error              // error from sending the request
}

// Deliver makes one attempt for each record of b. See sinks.Sink.
func (s *Sink) Deliver(parent context.Context, b sinks.Batch) []sinks.Outcome {
	if len(b.Records) == 0 {
		return nil
	}
	parent, call := flow.Take(parent, s)
	if err := s.connect(parent); err != nil {
		o := s.errorOutcome(err)
		o.Unsent = true
		return sinks.Same(len(b.Records), o)
	}
	ctx, cancel := context.WithCancelCause(parent)
	defer cancel(nil)
	a := &attempt{sink: s, call: call, ctx: ctx, started: make(chan exchange, min(len(b.Records), mostInFlight))}
	a.timer = flow.NewWatch(call, s.set.Timeout, a.poll, func() { cancel(errNoProgress) })
	a.timer.Start(time.Now())
	defer a.timer.Stop()
	out := make([]sinks.Outcome, len(b.Records))
	var wg sync.WaitGroup
	wg.Go(func() {
		defer close(a.started)
		a.send(b.Records)
	})
	for e := range a.started {
		out[e.at] = a.receive(e)
		switch out[e.at].Verdict {
		case sinks.Delivered:
			s.slots.Answered(time.Since(e.began))
		case sinks.Retry:
			s.slots.Failed()
		}
		if e.reply != nil {
			s.slots.Release()
		}
	}
	wg.Wait()
	a.fillUnsent(b.Records, out)
	return out
}

// send opens an exchange for each record until a failure stops the batch.
func (a *attempt) send(records []record.Record) {
	for i := range records {
		if a.stop.Load() != nil {
			return
		}
		if a.sink.tooLarge(&records[i]) {
			continue
		}
		select {
		case a.sink.slots.Acquire() <- struct{}{}:
		case <-a.ctx.Done():
			a.started <- exchange{at: i, err: context.Cause(a.ctx)}
			return
		}
		began := time.Now()
		e := a.request(&records[i])
		e.at, e.began = i, began
		if e.reply == nil {
			a.sink.slots.Release()
		}
		a.started <- e
		if e.reply == nil {
			return
		}
	}
}

// request sends one record. If the result has a reply stream, the reply determines the outcome,
// even if sending failed.
func (a *attempt) request(r *record.Record) exchange {
	set := &a.sink.set
	meta := weida.Meta{
		ContentType: set.ContentType, ContentLen: uint64(len(r.Payload)), Topic: set.Topic,
		Extensions: []weida.Extension{{Key: RecordIDExtension, Value: string(r.ID[:])}},
	}
	t, reply, err := a.sink.requester.Open(a.ctx, meta)
	if err != nil {
		return exchange{err: err}
	}
	defer t.Cancel()
	for rest := r.Payload; len(rest) > 0 && err == nil; {
		size, began := max(int(a.chunk.Load()), minChunk), time.Now()
		chunk := rest[:min(len(rest), size)]
		rest = rest[len(chunk):]
		a.writing.Store(true)
		_, err = t.Write(chunk)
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
	return exchange{record: r, reply: reply, err: err}
}

// poll is the function of the flow.Watch.
func (a *attempt) poll() (moved, sent bool) { return a.wrote.Swap(false), !a.writing.Load() }

// receive waits for a record's outcome.
func (a *attempt) receive(e exchange) sinks.Outcome {
	o := sinks.Outcome{}
	if e.reply == nil {
		o = a.sink.errorOutcome(e.err)
	} else {
		o = a.confirm(e)
		a.call.Progress()
		a.timer.Start(time.Now())
	}
	if stopsBatch(o) {
		a.stop.CompareAndSwap(nil, &o)
	}
	return o
}

// confirm reads the reply to a request. It ignores a reply read after ctx is canceled, because a
// link that is being torn down is unreliable. If a stopping node refused the record without reading
// it, confirm immediately resends it to another node.
func (a *attempt) confirm(e exchange) sinks.Outcome {
	for tries := 0; ; tries++ {
		in, err := e.reply.Recv()
		if err == nil {
			_, err = in.Collect(0) // a confirm has no payload
		}
		if a.ctx.Err() != nil {
			return a.sink.errorOutcome(context.Cause(a.ctx))
		}
		if err == nil {
			return a.sink.confirmOutcome(in.Meta())
		}
		if _, replied := errors.AsType[*weida.ReplyError](err); replied || !errors.Is(err, weida.ErrRejected) ||
			tries == len(a.sink.set.urls) {
			return a.sink.errorOutcome(moreSpecific(e.err, err))
		}
		if e = a.request(e.record); e.reply == nil {
			return a.sink.errorOutcome(e.err)
		}
	}
}

// fillUnsent sets the outcomes of records that were too large to send, or that were skipped after a
// failure stopped the batch.
func (a *attempt) fillUnsent(records []record.Record, out []sinks.Outcome) {
	var unsent sinks.Outcome
	if first := a.stop.Load(); first != nil {
		unsent = *first
		unsent.Unsent = true
		unsent.Reason = sinks.CleanReason("not sent: " + first.Reason)
	}
	for i := range out {
		switch {
		case a.sink.tooLarge(&records[i]):
			out[i] = a.sink.tooLargeOutcome(&records[i])
		case out[i].Verdict == sinks.Invalid:
			out[i] = unsent
		}
	}
}
