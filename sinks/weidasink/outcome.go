package weidasink

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weir-agent/weir/internal/format/uplink"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/steer"
)

// eitherKind is what errors call a receiver, until it has said that it is a hub.
const eitherKind = "hub or broker"

var (
	// errConnectTimeout means a dial exceeded Options.ConnectTimeout.
	errConnectTimeout = errors.New("the hub or broker is not responding: check that it runs and no firewall blocks UDP")
	errNoAnswer       = errors.New("the hub or broker is not responding: check that it runs")
	// errNoProgress means an attempt stalled for Options.Timeout.
	errNoProgress = errors.New("timed out: the hub or broker is connected, but does not read or confirm records")
	errNoRequests = errors.New("this receiver takes no record batches, which OTLP and stored requests need: upgrade it")
)

// confirmOutcome maps a confirm to an outcome.
func (s *Sink) confirmOutcome(m *weida.IncomingMeta) sinks.Outcome {
	if reason := s.faultOf(s.set.addr, m); reason != "" {
		return hold("%s", reason)
	}
	s.confirmed.Store(time.Now().UnixNano())
	return sinks.Outcome{Verdict: sinks.Delivered}
}

// faultOf returns why a reply from addr does not confirm what the sink requires, or "".
func (s *Sink) faultOf(addr weida.Address, m *weida.IncomingMeta) string {
	switch level := m.Achieved.Value; {
	case !m.Achieved.Set:
		return fmt.Sprintf("the reply is not a confirm, so there is no hub and no queue at %q: correct sink.weida.url",
			addr.Path)
	case level < s.set.level:
		return fmt.Sprintf("the broker confirms %q, but sink.weida.required_ack is %q: give its queue a store on disk, "+
			"or lower required_ack", level.String(), s.set.RequiredAck)
	}
	return ""
}

// recentlyConfirmed reports whether the queue confirmed a record within queueGoneGrace.
func (s *Sink) recentlyConfirmed() bool {
	return time.Since(time.Unix(0, s.confirmed.Load())) < queueGoneGrace
}

// errorOutcome classifies a record or link error. A misconfigured broker or address is a Hold.
// Anything else is a Retry, even if the record may have been stored, because the broker
// deduplicates by id.
func (s *Sink) errorOutcome(err error) sinks.Outcome {
	if op, ok := errors.AsType[*weida.OpError](err); ok && slices.Contains(s.set.urls, op.Target) {
		return s.errorOutcomeAt(s.receivers.addressOf(op.Target), err)
	}
	return s.errorOutcomeAt(s.set.addr, err)
}

// errorOutcomeAt is errorOutcome for an error of the receiver at addr.
func (s *Sink) errorOutcomeAt(addr weida.Address, err error) sinks.Outcome {
	o := s.classify(addr, err)
	if s.receivers.isHubAt(addr) {
		o.Reason = strings.Replace(o.Reason, eitherKind, "hub", 1)
	}
	return o
}

func (s *Sink) classify(addr weida.Address, err error) sinks.Outcome {
	if op, ok := errors.AsType[*weida.OpError](err); ok {
		err = op.Err // omit the long, already known address
	}
	if untrusted, ok := errors.AsType[*weida.UntrustedError](err); ok {
		return hold("%s presented a different key than sink.weida.url specifies, so nothing was sent: %s. If this is "+
			"the right hub or broker, correct the address",
			addr.Authority(), untrusted.Fingerprint)
	}
	switch {
	case errors.Is(err, errNoRequests):
		return sinks.Outcome{Verdict: sinks.Hold, Unsent: true, Reason: err.Error()}
	case errors.Is(err, weida.ErrUnknownEndpoint) && s.recentlyConfirmed():
		return sinks.Outcome{
			Verdict: sinks.Retry,
			Reason: fmt.Sprintf("the path has disappeared: the hub or broker may be restarting (%.200q)",
				addr.Path),
		}
	case errors.Is(err, weida.ErrUnknownEndpoint):
		return noQueue(addr)
	case errors.Is(err, weida.ErrUnsupported):
		return hold("there is an endpoint, but no hub and no queue at %q: correct sink.weida.url", addr.Path)
	case errors.Is(err, weida.ErrTLS):
		return hold("the handshake failed; if the hub or broker only accepts known keys, add this one: %s (%v)",
			s.key, err)
	case errors.Is(err, weida.ErrNegotiation):
		return hold("the hub or broker does not guarantee what sink.weida.required_ack = %q needs: lower required_ack. "+
			"At a broker, you can instead make all queues flush to disk (%v)",
			s.set.RequiredAck, err)
	case errors.Is(err, weida.ErrLimitExceeded):
		return sinks.Outcome{Verdict: sinks.Retry, Reason: sinks.CleanReason("the hub or broker is at a limit: " +
			err.Error())}
	case errors.Is(err, weida.ErrRejected):
		return sinks.Outcome{Verdict: sinks.Retry, Reason: sinks.CleanReason("the hub or broker refused " +
			"the record: " + err.Error())}
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		const reason = "the attempt was canceled before the hub or broker confirmed it"
		return sinks.Outcome{Verdict: sinks.Retry, Reason: reason}
	}
	timedOut := errors.Is(err, errNoProgress)
	return sinks.Outcome{Verdict: sinks.Retry, TimedOut: timedOut, Reason: sinks.CleanReason(err.Error())}
}

// batchOutcome classifies the error of a whole batch with that many records.
func (s *Sink) batchOutcome(err error, records int) sinks.Outcome {
	reply, replied := errors.AsType[*weida.ReplyError](err)
	switch {
	case replied && reply.Code == uplink.CodeLater: // nothing counts against these records
		return sinks.Outcome{Verdict: sinks.Retry, Unsent: true, Reason: sinks.CleanReason(reply.Message)}
	case replied && reply.Code == uplink.CodeOrderLost:
		return sinks.Outcome{Verdict: sinks.Hold, Unsent: true, Reason: sinks.CleanReason(reply.Message)}
	case replied && reply.Code == uplink.CodeTooLarge && records > 1:
		return sinks.Outcome{Verdict: sinks.Split, Reason: sinks.CleanReason(reply.Message)}
	}
	o := s.errorOutcome(err)
	_, o.Unsent = errors.AsType[unsentError](err)
	return o
}

// answerOf returns what the outcome of a request says about its receiver, or nil if it says nothing: a lost link is
// redialed anyway, and a cancellation or a batch that is too large is not the receiver's fault.
func (s *Sink) answerOf(link steer.Link, confirm *weida.IncomingMeta, refusals uplink.Refusals, err error) *answer {
	addr := s.receivers.addressOf(link.URL)
	if err == nil {
		if reason := s.faultOf(addr, confirm); reason != "" {
			return &answer{state: refused, reason: sinks.CleanReason(reason)}
		}
		share, _ := confirm.Extension(uplink.BatchExtension)
		a := &answer{refused: refusals, room: roomOf(confirm), share: &share}
		_, a.isDelivered = confirm.Extension(uplink.QuestionExtension)
		if len(refusals) > 0 {
			a.reason = sinks.CleanReason(refusals[0].Reason)
		}
		return a
	}
	_, isUnsent := errors.AsType[unsentError](err)
	reply, replied := errors.AsType[*weida.ReplyError](err)
	switch {
	case isUnsent && !errors.Is(err, errNoProgress), errors.Is(err, errNoBatches), refusedUnread(err):
		return nil
	case errors.Is(err, errNoProgress):
		return &answer{state: slow, reason: s.errorOutcomeAt(addr, errNoProgress).Reason}
	case errors.Is(err, weida.ErrUnknownEndpoint):
		return &answer{state: refused, reason: noQueue(addr).Reason}
	case replied && reply.Code == uplink.CodeLater:
		a := &answer{state: full, reason: sinks.CleanReason(reply.Message)}
		if reply.Room.Set {
			a.room = &uplink.Room{Bytes: uplink.RoomBytes(reply.Room.Value)}
		}
		return a
	case replied && reply.Code == uplink.CodeOrderLost:
		return &answer{state: refused, reason: sinks.CleanReason(reply.Message)}
	case replied && reply.Code == uplink.CodeTooLarge:
		return nil
	case errors.Is(err, weida.ErrConnectionLost), errors.Is(err, weida.ErrIndeterminate) && !replied,
		errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded):
		return nil
	}
	return &answer{state: failing, reason: s.errorOutcomeAt(addr, err).Reason}
}

func noQueue(addr weida.Address) sinks.Outcome {
	return hold("there is no hub and no queue at %q: correct sink.weida.url, or create the queue", addr.Path)
}

// roomOf returns the room that a confirm states, or nil.
func roomOf(confirm *weida.IncomingMeta) *uplink.Room {
	text, _ := confirm.Extension(uplink.RoomExtension)
	if room, ok := uplink.ParseRoom(text); ok {
		return &room
	}
	return nil
}

func refusalOutcome(r uplink.Refusal) sinks.Outcome {
	if r.Final {
		return sinks.Outcome{Verdict: sinks.Reject, Isolated: true, Reason: sinks.CleanReason(r.Reason)}
	}
	return sinks.Outcome{Verdict: sinks.Retry, Reason: sinks.CleanReason("refused for now: " + r.Reason)}
}

// refusedUnread reports whether a stopping node has refused a request before its application saw it.
func refusedUnread(err error) bool {
	_, replied := errors.AsType[*weida.ReplyError](err)
	return !replied && errors.Is(err, weida.ErrRejected)
}

// moreSpecific returns the more informative of an exchange's two errors. If the reply is just
// missing, the request's error explains why.
func moreSpecific(request, reply error) error {
	if request != nil && errors.Is(reply, weida.ErrIndeterminate) {
		return request
	}
	return reply
}

// stopsBatch reports whether o makes it pointless to send the remaining records.
func stopsBatch(o sinks.Outcome) bool {
	return o.Verdict != sinks.Delivered && o.Verdict != sinks.Reject
}

// hold returns the outcome for a misconfigured broker or sink.
func hold(format string, args ...any) sinks.Outcome {
	return sinks.Outcome{Verdict: sinks.Hold, Reason: sinks.CleanReason(fmt.Sprintf(format, args...))}
}

// tooLarge reports whether r exceeds MaxRecordBytes.
func (s *Sink) tooLarge(r *record.Record) bool {
	return s.set.MaxRecordBytes > 0 && int64(len(r.Payload)) > s.set.MaxRecordBytes
}

// tooLargeOutcome rejects a record that exceeds MaxRecordBytes.
func (s *Sink) tooLargeOutcome(r *record.Record) sinks.Outcome {
	reason := fmt.Sprintf("%d bytes, more than sink.weida.max_record_bytes, %d", len(r.Payload), s.set.MaxRecordBytes)
	return sinks.Outcome{Verdict: sinks.Reject, Isolated: true, Reason: reason}
}
