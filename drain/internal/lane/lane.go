package lane

import (
	"time"

	"github.com/weir-agent/weir/drain/internal/blame"
	"github.com/weir-agent/weir/drain/internal/pace"
	"github.com/weir-agent/weir/drain/internal/route"
	"github.com/weir-agent/weir/drain/internal/send"
	"github.com/weir-agent/weir/internal/delivery/order"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab"
)

// Lane is one stream in one shard. It is not safe for concurrent use.
type Lane struct {
	id     pace.Lane
	stream route.Stream
	sender *send.Sender
	parked func() int // see NewSet

	classifier  blame.Classifier
	backoff     pace.Backoff
	trouble     send.Trouble
	lastFailure sinks.Outcome
	mistakes    int // the last Request.Mistakes
	refusals    int // first attempts since the last accepted request; see keptRefusals

	calls        int       // in flight
	lastCall     time.Time // when the last one started
	suspectLast  bool      // the last one other than a probe was for suspects
	lastAccepted time.Time
	highestAcked wab.Position

	probe probe
	watch watch
	stall Stall
}

// ID names the lane to the pace and to the retry queue.
func (l *Lane) ID() pace.Lane { return l.id }

// Stream returns the stream of the lane's records.
func (l *Lane) Stream() route.Stream { return l.stream }

// Rule returns the order that the lane keeps.
func (l *Lane) Rule() order.Rule { return l.stream.Rule }

// Stall returns whether other lanes should go past this one.
func (l *Lane) Stall() *Stall { return &l.stall }

// Health assumes that the lane has records to send.
func (l *Lane) Health() send.Health { return send.HealthOf(&l.backoff, l.trouble) }

// LastFailure returns the outcome of the last call that failed, other than a probe.
func (l *Lane) LastFailure() sinks.Outcome { return l.lastFailure }

// HighestAcked returns the end of the newest record that the endpoint has accepted.
func (l *Lane) HighestAcked() wab.Position { return l.highestAcked }

// InFlight reports whether a call is.
func (l *Lane) InFlight() bool { return l.calls > 0 }

// BackingOff reports whether the lane pauses between its calls.
func (l *Lane) BackingOff() bool { return l.backoff.Active() }

// KeepsFailing reports whether the lane will soon want probes.
func (l *Lane) KeepsFailing() bool {
	return (l.backoff.Outage() || l.backoff.Held()) && l.trouble != send.Unreachable
}

// Ask reports whether the lane may start a call other than a probe. If not, it returns when to ask again, or the zero
// time if only an event can help.
func (l *Lane) Ask(now time.Time) (again time.Time, ok bool) {
	if until, blocks := l.probe.blocks(now); blocks {
		return until, false
	}
	return l.backoff.Ask(now)
}

// SparesOtherKeys reports whether the first attempt at a record may skip the pause of Ask.
func (l *Lane) SparesOtherKeys() bool {
	return l.Rule().Keyed() && l.probe.phase() == NoProbe && l.backoff.SparesOtherKeys()
}

// LastAccepted returns when the endpoint last accepted a call, or the zero time.
func (l *Lane) LastAccepted() time.Time { return l.lastAccepted }

// HasAcceptedSince reports whether the endpoint has accepted a call that began after the last failure in h.
func (l *Lane) HasAcceptedSince(h blame.History) bool { return l.classifier.HasAcceptedSince(h) }

// HasCalledSince reports whether a call has started at or after a time.
func (l *Lane) HasCalledSince(at time.Time) bool { return !l.lastCall.Before(at) }

func (l *Lane) hurry(now time.Time) { l.backoff.Hurry(now) }

// SuspectsYield reports whether the next call should be for records that are not suspect. The two kinds take turns,
// so later records need not wait until a run of bad ones is sorted out.
func (l *Lane) SuspectsYield() bool {
	oldestFirst := l.Rule().Sequential() || l.backoff.Active()
	return l.suspectLast && !oldestFirst
}

// CallSize returns the limit for a call whose records have that history.
func (l *Lane) CallSize(h blame.History) pace.Size {
	limit := l.sender.CallSize(l.stream)
	if h.Suspect && l.classifier.Singly() {
		limit.Records = 1
	}
	return limit
}

// CallStarted notes a call for the loaded probe if there is one, and otherwise for records with that history.
func (l *Lane) CallStarted(permit *pace.Permit, h blame.History) {
	if l.probe.phase() == ProbeLoaded {
		l.probe.sent(permit)
	} else {
		l.suspectLast = h.Suspect
	}
	l.calls++
	l.lastCall = permit.Started
	l.backoff.Start(permit)
}

// CallEnded notes the end of a call, whatever its result.
func (l *Lane) CallEnded(permit *pace.Permit) {
	l.calls--
	l.backoff.End(permit)
}

// SetAside notes that the operator has taken out a record, so the next one deserves an attempt at once.
func (l *Lane) SetAside() {
	l.probe.cancel()
	l.probe.StartNearest() // so that the status soon names the next record, if that fails too
	l.backoff.Reset()
}
