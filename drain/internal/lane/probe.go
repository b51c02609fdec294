package lane

import (
	"slices"
	"time"

	"github.com/weir-agent/weir/drain/internal/blame"
	"github.com/weir-agent/weir/drain/internal/pace"
	"github.com/weir-agent/weir/drain/internal/send"
	"github.com/weir-agent/weir/drain/internal/source"
	"github.com/weir-agent/weir/wab"
)

// ProbePhase returns how far the next probe has come.
func (l *Lane) ProbePhase() ProbePhase { return l.probe.phase() }

// AskForProbe makes a probe due, unless one is under way.
func (l *Lane) AskForProbe() {
	if !l.probe.underWay {
		l.probe.TryOne()
	}
}

// CancelProbe calls off a probe that is not under way.
func (l *Lane) CancelProbe() { l.probe.cancel() }

// ChooseProbe returns which of that many candidates to read, counted from 0, or blame.Newest. They are known up to end.
// If it returns true, the caller must call ProbeRead.
func (l *Lane) ChooseProbe(candidates int, end wab.Position) (target int, ok bool) {
	p := &l.probe
	if candidates == 0 {
		p.cancel()
		p.newest = end
		return 0, false
	}
	target = p.Target(l.Rule(), candidates, p.newest != end)
	p.nextNewest = p.newest
	// The newest record may be among those in flight, and is then yet to be tried alone.
	if target == blame.Newest && !l.InFlight() {
		p.nextNewest = end
	}
	p.underWay = true
	return target, true
}

// ProbeRead takes the record that was chosen, or an empty list if there is none to send.
func (l *Lane) ProbeRead(found source.List) {
	p := &l.probe
	p.underWay = false
	if found.Len() == 0 {
		p.newest = p.nextNewest
		p.Failed(0)
	} else if p.Due() {
		p.loaded = found
	}
}

// LoadedProbe returns the probe and the kind of its call. If it must wait, the list is empty, and again is as in Ask.
func (l *Lane) LoadedProbe(now time.Time) (probe source.List, kind pace.Kind, again time.Time) {
	if !l.probe.Waits() {
		return l.probe.loaded, pace.Probe, time.Time{}
	}
	if again, ok := l.backoff.Ask(now); !ok {
		return source.List{}, pace.Delivery, again
	}
	return l.probe.loaded, pace.Delivery, time.Time{}
}

// IndexOfProbe returns the index of the record whose copy is in flight as a probe, or -1.
func (l *Lane) IndexOfProbe(records source.List) int {
	if l.probe.permit == nil {
		return -1
	}
	return slices.IndexFunc(records.Spans, func(span wab.Range) bool { return span.From == l.probe.position })
}

// ProbeEnded applies the result of the probe at that position, which may be the lane's oldest record. failed is false
// if the probe was accepted, or if a quota refused it and another replaces it.
func (l *Lane) ProbeEnded(v send.Result, at wab.Position, isOldest bool) (forPace pace.Failure, failed bool) {
	l.probe.underWay = false
	l.probe.permit = nil
	if v.Delivered > 0 {
		return pace.None, false
	}
	if isOldest && l.Rule().Keyed() { // even if a quota may be the cause, or no record might ever be named
		l.probe.failedHead = at
	}
	if v.Refusal() != pace.None && l.probe.Throttled() {
		l.backoff.Fail(v.Permit, l.sender.Pacer.Started(), l.sender.Waits, v.Ended)
		return v.Failures[0].OfEndpoint(&l.backoff), false
	}
	if isOldest {
		l.probe.failedHead = at
	}
	l.probe.Failed(v.Ended.Sub(v.Permit.Started) + v.RetryAfter)
	if len(v.Failures) == 0 {
		return pace.None, true
	}
	if !l.sender.Pacer.AllowProbe(l.id.Stream) {
		l.probe.cancel() // the next probe follows the next retry, after its backoff
	}
	return v.Failures[0].OfEndpoint(&l.backoff), true
}

// FailedAsProbe reports whether the lane's oldest record, at that position, has failed alone as a probe.
func (l *Lane) FailedAsProbe(oldest wab.Position) bool { return l.probe.failedHead == oldest }
