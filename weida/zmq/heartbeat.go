package zmq

import (
	"context"
	"net"
	"time"

	"github.com/weir-agent/weir/weida/zmq/internal/zmtp"
)

// libzmq closes a TCP connection as soon as its kernel has the last message. A PING then resets the connection, which
// destroys the messages that are still in that kernel. A peer with heartbeats needs PINGs nevertheless, because its
// own go unanswered while they wait behind unread messages. Hence, with Options.HeartbeatWhenIdle:
//
//	the peer                             gets a PING
//	has sent a PING, or is not on TCP    at each interval
//	any other                            after an interval in which there was nothing to read
//
// The peer's first PING can itself wait behind unread messages. This library therefore sends one before its first
// message. To find that of another library, the reader passes its high-water mark once, when the PING is overdue.

const (
	// maxHeartbeatBytes limits the PINGs and PONGs that wait for a peer that does not read.
	maxHeartbeatBytes = 256
	// readAheadBytes limits the search for the first PING. It exceeds the usual TCP buffers of both sides together.
	readAheadBytes = 32 << 20
	// frameOverheadBytes is roughly what a frame costs in an inbox, beyond its own bytes.
	frameOverheadBytes = 64
)

// heartbeat has the PINGs and PONGs of one connection. The socket's mutex guards it.
type heartbeat struct {
	pending   []byte // encoded commands, which go before the outbox
	peerPings bool
	readAhead int // bytes that the reader may still take beyond the high-water mark

	pings, pongs    int // queued, and received
	pingsBeforeSend int // those that precede the last message
}

// provesRead reports whether the peer has answered a PING that followed the last message.
func (h *heartbeat) provesRead() bool {
	return h.pongs > h.pingsBeforeSend
}

func (h *heartbeat) queue(c zmtp.Command) {
	if len(h.pending) >= maxHeartbeatBytes {
		return
	}
	h.pending = c.Append(h.pending)
	if c.Name == zmtp.Ping {
		h.pings++
	}
}

func (h *heartbeat) chargeReadAhead(frames [][]byte) {
	if h.readAhead == 0 {
		return
	}
	for _, frame := range frames {
		h.readAhead = max(0, h.readAhead-len(frame)-frameOverheadBytes)
	}
}

// hasHeartbeat reports whether this side sends PINGs, and expects answers.
func (s *session) hasHeartbeat() bool {
	o := &s.socket.options
	return o.HeartbeatInterval > 0 && (s.link.hasCommands || o.HeartbeatOlderPeers)
}

func (s *session) warnOfOlderPeer() {
	s.log.Warn("zmq: a peer announces ZMTP 3.0, and gets no heartbeats; if it answers PINGs, as JeroMQ does, set " +
		"Options.HeartbeatOlderPeers")
}

func (s *session) ping(ctx context.Context) {
	interval := s.socket.options.HeartbeatInterval
	next := time.After(interval)
	firstIsOverdue := time.After(interval + interval/2)
	for {
		select {
		case <-next:
			next = time.After(s.pingIfDue(interval))
		case <-firstIsOverdue:
			if isDecided := s.lookForPing(); !isDecided {
				firstIsOverdue = time.After(interval)
			}
		case <-ctx.Done():
			return
		}
	}
}

// pingIfDue returns the time until the next PING may be due.
func (s *session) pingIfDue(interval time.Duration) time.Duration {
	s.socket.mu.Lock()
	defer s.socket.mu.Unlock()
	idle := s.link.source.idle()
	if s.pingsOnlyWhenIdleLocked() && idle < interval {
		return interval - idle
	}
	s.pipe.heartbeat.queue(zmtp.NewPing())
	s.pipe.out.filled.fire()
	return interval
}

func (s *session) pingsOnlyWhenIdleLocked() bool {
	return s.socket.options.HeartbeatWhenIdle && s.isTCP() && !s.pipe.heartbeat.peerPings
}

func (s *session) pingsBusyTCPPeers() bool {
	return s.hasHeartbeat() && s.isTCP() && !s.socket.options.HeartbeatWhenIdle
}

func (s *session) isTCP() bool {
	_, isTCP := s.link.conn.(*net.TCPConn)
	return isTCP
}

// lookForPing lets a reader that has stalled read ahead. One that waits for input would have seen a PING.
func (s *session) lookForPing() (isDecided bool) {
	s.socket.mu.Lock()
	defer s.socket.mu.Unlock()
	if !s.pingsOnlyWhenIdleLocked() {
		return true
	}
	if !s.hasStalled {
		return s.link.source.idle() > 0
	}
	s.pipe.heartbeat.readAhead = readAheadBytes
	s.pipe.in.drained.fire()
	return true
}

func (s *session) receivedPing(ping zmtp.Command) error {
	pong, ttl, err := zmtp.AnswerPing(ping)
	if err != nil {
		return err
	}
	s.link.source.ttl = ttl

	s.socket.mu.Lock()
	defer s.socket.mu.Unlock()
	h := &s.pipe.heartbeat
	h.peerPings = true
	h.readAhead = 0
	h.queue(pong)
	s.pipe.out.filled.fire()
	return nil
}

func (s *session) receivedPong() {
	s.socket.mu.Lock()
	defer s.socket.mu.Unlock()
	s.pipe.heartbeat.pongs++
}
