package redial

import (
	"errors"
	"math/rand/v2"
	"time"

	"github.com/weir-agent/weir/weida/internal/identity"
	"github.com/weir-agent/weir/weida/internal/message"
	"github.com/weir-agent/weir/weida/session"
	"github.com/weir-agent/weir/weida/transport"
)

// attemptTimeout returns the timeout for a redial attempt, counted from 1. QUIC backs off when
// retransmitting its first packet, so short attempts find a restarted peer sooner than one long
// attempt. An occasional long attempt lets a slow peer connect too.
// rtt is the round trip of the last link.
func attemptTimeout(attempt int, rtt time.Duration) time.Duration {
	d := max(2*time.Second, attemptRTTs*rtt)
	if attempt%16 == 0 {
		return 5 * d
	}
	return d
}

// attemptRTTs allows for address validation, the handshake, HELLO and a few lost packets.
const attemptRTTs = 8

// delay returns the backoff before an attempt, counted from 1.
func delay(p *session.ReconnectPolicy, attempt int) time.Duration {
	d := p.Initial
	for i := 1; i < attempt && d < p.Max; i++ {
		d *= 2
	}
	d = min(d, p.Max)
	if !p.NoJitter {
		d = d/2 + rand.N(d/2+1)
	}
	return d
}

// alertInternalError is the TLS alert of a side that cannot read its key, as during a renewal.
const alertInternalError = 80

// permanentFailure reports whether err would recur on every redial.
func permanentFailure(err error, pinned bool) (GaveUp, bool) {
	if untrusted, ok := errors.AsType[*identity.UntrustedError](err); ok {
		return GaveUp{Reason: GaveUpPeerChanged, Presented: &untrusted.Fingerprint, Err: err}, true
	}
	if e, ok := errors.AsType[*transport.CloseError](err); ok && e.Cause == transport.CauseTLS &&
		e.Code == alertInternalError {
		return GaveUp{}, false
	}
	if errors.Is(err, message.ErrTLS) && pinned {
		return GaveUp{Reason: GaveUpPeerChanged, Err: err}, true
	}
	for _, final := range []error{
		message.ErrTLS, message.ErrNegotiation, message.ErrAlreadyRegistered, message.ErrUnsupported,
		identity.ErrInvalidAddress,
		message.ErrClosed,
	} {
		if errors.Is(err, final) {
			return GaveUp{Reason: GaveUpFailed, Err: err}, true
		}
	}
	return GaveUp{}, false
}
