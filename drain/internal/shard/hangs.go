package shard

import (
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/drain/internal/lane"
	"github.com/weir-agent/weir/drain/internal/send"
	"github.com/weir-agent/weir/drain/internal/source"
	"github.com/weir-agent/weir/drain/internal/wait"
	"github.com/weir-agent/weir/internal/delivery/order"
)

// hangs keeps a record that hangs from stopping a lane that has one request at a time.
//
// Other failures are retried a few times before a record is blamed, which takes a moment. But each attempt at a record
// that hangs stops the lane for a whole timeout. So after one timeout, the request rests for as long again, and a
// later record goes first:
//
//	the later record   the request that hung
//	fails too          is retried after its rest; this is an outage
//	is accepted        is parked, or divided into hangParts if it has several records
//
// A lane that promises more order than order.Short, or has requests to spare, is left alone.
type hangs struct {
	pending *pending
	pacer   *send.Pacer
	log     *source.Log
}

const (
	// hangParts finds one record among a thousand in two more timeouts. Halves would take ten.
	hangParts = 32
	// hangLook is how often a lane without a later record looks for one.
	hangLook = time.Second
)

// stopsLane reports whether a request of l that has timed out after that time is one for hangs.
func stopsLane(l *lane.Lane, took time.Duration, pacer *send.Pacer) bool {
	mayBeOvertaken := l.Rule().Patience == order.Short || !l.Rule().Sequential() && pacer.MostCalls() == 1
	return mayBeOvertaken && took >= order.Transient
}

// step follows the table, and returns when to look again.
func (h *hangs) step(now time.Time) (next time.Time) {
	for _, p := range h.pending.outbox.hanging() {
		switch {
		case p.lane.HasAcceptedSince(p.history):
			h.isolate(p, now)
		case p.rests(now):
			h.pacer.StopWaitingFor(p.permit)
			next = wait.Earliest(next, h.askForProbe(p, now))
		}
	}
	return next
}

// askForProbe has a later record sent, unless one has been. Other lanes simply send their next one.
func (h *hangs) askForProbe(p *subBatch, now time.Time) (again time.Time) {
	if !p.lane.Rule().Sequential() || p.lane.HasCalledSince(p.failedAt) {
		return time.Time{}
	}
	if end := h.log.End(); p.probedUpTo.Before(end) {
		p.probedUpTo = end
		p.lane.AskForProbe()
	}
	return now.Add(hangLook)
}

func (h *hangs) isolate(p *subBatch, now time.Time) {
	w := h.pending
	w.outbox.replace(p)
	if hungAlone := p.Len() == 1 && p.tries > 0; hungAlone {
		letter := p.letter(0, p.outcome, now).As(deadletter.Failed)
		w.outbox.add(p.cut(p.List, storing, []deadletter.Letter{letter}))
		return
	}
	size := (p.Len() + hangParts - 1) / hangParts
	for from := 0; from < p.Len(); from += size {
		part := p.part(p.Slice(from, min(from+size, p.Len())))
		part.endRest()
		w.enqueue(part)
	}
}
