package zmq

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"time"
)

// maxBackoffFactor limits the delay between attempts to connect, as a multiple of Options.ReconnectInterval.
const maxBackoffFactor = 32

// Connect adds a peer at tcp://HOST:PORT, ipc://PATH or inproc://NAME. It returns at once. The socket connects in
// the background, and again whenever the connection ends, so the peer may bind later.
func (s *socket) Connect(endpoint string) error {
	if err := s.connect(endpoint); err != nil {
		return fmt.Errorf("connect to %q: %w", endpoint, err)
	}
	return nil
}

func (s *socket) connect(endpoint string) error {
	target, err := parseEndpoint(endpoint, &s.options)
	if err != nil {
		return err
	}
	if target.isWildcard() {
		return errors.New("only Bind takes * or port 0; name the peer's host and port")
	}
	d := &dialer{socket: s, target: target, log: s.options.Logger.With("socket", s.kind, "endpoint", endpoint)}
	d.origin = &attachment{names: []string{endpoint}}

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isClosed {
		return ErrClosed
	}
	if s.queuesWhileDisconnected() {
		d.pipe = s.newPipe(d.origin, &d.in)
		if err := s.addPipeLocked(d.pipe); err != nil {
			return err
		}
	}
	s.addAttachmentLocked(d.origin)
	s.spawn(d.origin, d.run)
	return nil
}

func (s *socket) queuesWhileDisconnected() bool {
	switch {
	case s.options.Immediate:
		return false
	case s.kind.publishes():
		return s.options.KeepSubscriptions
	}
	return s.kind.queuesAhead()
}

// dialer keeps a socket connected to one endpoint.
type dialer struct {
	socket *socket
	origin *attachment
	target endpoint
	log    *slog.Logger
	in     inbox // shared by all its connections, which bounds it however often the peer comes and goes
	pipe   *pipe // nil unless the socket queues ahead
}

func (d *dialer) run() {
	shortest := d.socket.options.ReconnectInterval
	delay := shortest
	for {
		backsOff, err := d.converse()
		if errors.Is(err, ErrRefused) {
			d.finish(fmt.Errorf("connect to %q: %w", d.target.String(), err))
			return
		}
		if !backsOff {
			delay = shortest
		}
		jitter := rand.N(delay/4 + 1) // so that the peers of a restarted server do not return together
		select {
		case <-time.After(delay + jitter):
		case <-d.origin.lifetime.Done():
			d.finish(nil)
			return
		}
		delay = min(2*delay, maxBackoffFactor*shortest)
	}
}

// converse makes one connection, and returns when it has ended. Only an attempt that has cost a server some work calls
// for a backoff. A refused one is cheap, and a subscriber misses messages for as long as it waits.
func (d *dialer) converse() (backsOff bool, err error) {
	ctx, cancel := context.WithTimeout(d.origin.lifetime, d.socket.options.HandshakeTimeout)
	conn, err := d.target.dial(ctx)
	cancel()
	if err != nil {
		d.log.Debug("zmq: cannot connect", "error", err)
		_, isLookup := errors.AsType[*net.DNSError](err)
		return isLookup, err
	}
	s := &session{socket: d.socket, pipe: d.pipe, keepsPipe: d.pipe != nil, log: d.log}
	if !s.keepsPipe {
		s.pipe = d.socket.newPipe(d.origin, &d.in)
	}
	err = s.run(conn)
	return !s.shookHands, err
}

func (d *dialer) finish(refusal error) {
	s := d.socket
	s.mu.Lock()
	unsent := 0
	if d.pipe != nil {
		unsent = s.removePipeLocked(d.pipe)
		s.pattern.disconnectedLocked(d.pipe)
	}
	s.removeAttachmentLocked(d.origin)
	s.refusal = refusal
	s.mu.Unlock()
	d.origin.logDiscarded(d.log, unsent)
	d.origin.end()
}
