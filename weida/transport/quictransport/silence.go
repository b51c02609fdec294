package quictransport

import (
	"sync/atomic"
	"time"

	quic "github.com/quic-go/quic-go"

	"github.com/weir-agent/weir/weida/transport"
)

// silencePeriod is the interval between checks for an unresponsive peer.
const silencePeriod = 125 * time.Millisecond

// silenceRTTs is the minimum silence timeout in round trips. It is enough for quic-go to retransmit
// a lost packet twice.
const silenceRTTs = 6

// silenceDetector closes a link whose peer has stopped responding, well before the idle timeout.
//
// It works from packet counts. Everything a link sends while it receives nothing is ack-eliciting:
// data, a keep-alive or a retransmission. So the peer is silent if this side sends such a packet
// and then receives nothing for the timeout. The detector counts periods instead of reading the
// clock, so that a process that was suspended does not time out its peers.
type silenceDetector struct {
	link     *link
	timeout  time.Duration
	timer    *time.Timer
	timedOut atomic.Bool // the detector closed the link

	received, sent uint64 // packet counts
	quiet          bool   // nothing was received in the last period
	unanswered     int    // periods since the first unanswered packet
}

// watch starts the detector. timeout must be positive.
func (s *silenceDetector) watch(l *link, timeout time.Duration) {
	s.link, s.timeout = l, timeout
	ready := make(chan struct{})
	s.timer = time.AfterFunc(silencePeriod, func() {
		<-ready
		s.check()
	})
	close(ready)
}

// check runs once per period until the link closes.
func (s *silenceDetector) check() {
	if s.link.conn.Context().Err() != nil {
		return
	}
	stats := s.link.conn.ConnectionStats()
	switch {
	case stats.PacketsReceived != s.received:
		s.received, s.quiet, s.unanswered = stats.PacketsReceived, false, 0
	case !s.quiet:
		// Packets sent in this period may have been bare ACKs, which are not acknowledged.
		s.quiet, s.sent = true, stats.PacketsSent
	case stats.PacketsSent != s.sent:
		s.unanswered++
	}
	if time.Duration(s.unanswered)*silencePeriod >= max(s.timeout, silenceRTTs*stats.SmoothedRTT) {
		s.timedOut.Store(true)
		// CloseWithError always returns nil.
		_ = s.link.conn.CloseWithError(quic.ApplicationErrorCode(transport.CodeNoError), "the peer is not responding")
		return
	}
	s.timer.Reset(silencePeriod)
}
