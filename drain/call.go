package drain

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/weir-agent/weir/drain/internal/policy"
	"github.com/weir-agent/weir/internal/flow"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

// call is a call to Sink.Deliver.
type call struct {
	flow.Call
	piece     *piece // not in the window if source is policy.Probe
	source    policy.Source
	number    uint64
	witness   policy.Witness // of the piece's shard, when the call started
	cancel    context.CancelCauseFunc
	abandoned bool
	collected ranges // the records that were finished while the call ran
}

// collectInterval is how often the records that a running call has delivered are finished.
const collectInterval = 250 * time.Millisecond

// send starts one attempt at p.
func (s *session) send(p *piece, source policy.Source, now time.Time) {
	d := s.worker.drain
	p.stage = sending
	p.tries++
	if p.key == (record.ID{}) {
		p.key = record.BatchKey(p.records)
	}
	s.requests++
	patient, cancel := context.WithCancelCause(s.sinkCtx)
	c := &call{piece: p, source: source, number: s.requests, cancel: cancel, Call: flow.Call{
		Sink: d.sink, Patient: patient, Started: now, Stop: &s.stop, Ordered: s.state.Order == policy.Always,
	}}
	if s.state.Letters {
		c.witness = d.news.witness(p.shard)
	}
	if s.state.OneByOne && p.len() > 1 {
		c.Done = make([]atomic.Bool, p.len())
		s.collectAt = earliest(s.collectAt, now.Add(collectInterval))
	}
	s.calls = append(s.calls, c)
	s.worker.meter.update(func(st *ShardStats) {
		if st.Attempts++; p.resent {
			st.Retried += uint64(p.len())
		}
	})
	b := sinks.Batch{Shard: p.shard, Records: p.records, Key: p.key, Attempt: p.tries}
	s.wg.Go(func() {
		var out []sinks.Outcome
		why := ""
		defer func() {
			if v := recover(); v != nil {
				why = fmt.Sprintf("the sink panicked: %v", v)
				_ = s.worker.panicked(true, v)
			}
			s.post(func() { s.callReturned(c, out, why) })
		}()
		ctx, cancel := context.WithTimeout(flow.With(patient, &c.Call), s.opts.SinkTimeout)
		defer cancel()
		out = d.sink.Deliver(ctx, b)
	})
}

// callReturned handles the return of a call. The outcomes of an abandoned call are ignored, because
// its records were already scheduled for a retry.
func (s *session) callReturned(c *call, out []sinks.Outcome, panicked string) {
	c.cancel(nil)
	switch {
	case c.abandoned:
		s.abandoned--
		return
	case panicked != "":
		out = c.retryAll(panicked)
	case !validOutcomes(out, c.piece.len()):
		s.worker.meter.update(func(st *ShardStats) { st.BadOutcomes++ })
		out = c.retryAll(fmt.Sprintf("the sink returned missing or invalid outcomes: %d for %d records", len(out),
			c.piece.len()))
	}
	s.finish(c, out, time.Now())
}

// retryAll returns outcomes that retry every record that the sink has not reported as delivered.
func (c *call) retryAll(why string) []sinks.Outcome {
	out := sinks.Same(c.piece.len(), sinks.Outcome{Verdict: sinks.Retry, Reason: why})
	for i := range c.Done {
		if c.Done[i].Load() {
			out[i] = sinks.Outcome{Verdict: sinks.Delivered}
		}
	}
	return out
}

// watchCalls finishes what running calls have delivered, cancels the calls without progress, and
// abandons those that still run HangGrace later.
func (s *session) watchCalls(now time.Time) {
	collect := !s.collectAt.IsZero() && !now.Before(s.collectAt)
	if collect {
		s.collectAt = time.Time{}
	}
	for _, c := range slices.Clone(s.calls) {
		if collect && c.Done != nil && c.Taken() {
			s.collect(c, now)
			s.collectAt = now.Add(collectInterval)
		}
		deadline := c.LastProgress().Add(s.opts.SinkTimeout)
		if c.Taken() && !now.Before(deadline) {
			c.cancel(errNoProgress)
		}
		if now.Before(deadline.Add(s.opts.HangGrace)) {
			continue
		}
		c.abandoned = true
		s.abandoned++
		s.worker.meter.update(func(st *ShardStats) { st.Timeouts++ })
		s.finish(c, c.retryAll(fmt.Sprintf("the sink did not return within %v", s.opts.SinkTimeout+s.opts.HangGrace)), now)
	}
	if collect {
		s.confirm()
	}
}

// collect finishes the records that c has delivered since the last look.
func (s *session) collect(c *call, now time.Time) {
	done := make([]bool, len(c.Done)) // the sink goes on meanwhile
	for i := range done {
		done[i] = c.Done[i].Load()
	}
	it := c.piece.filter(func(i int) bool { return done[i] })
	s.replace(nil, s.delivered(c, it, now))
	c.collected.add(it.spans...)
}

// nextWatch returns when watchCalls must next run, or the zero time if no call is in flight.
func (s *session) nextWatch(now time.Time) time.Time {
	next := s.collectAt
	for _, c := range s.calls {
		deadline := c.LastProgress().Add(s.opts.SinkTimeout)
		if !now.Before(deadline) {
			deadline = deadline.Add(s.opts.HangGrace)
		}
		next = earliest(next, deadline)
	}
	return next
}

var errNoProgress = fmt.Errorf("no progress for drain.sink_timeout: %w", context.DeadlineExceeded)
