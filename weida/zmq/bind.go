package zmq

import (
	"fmt"
	"log/slog"
	"net"
	"time"
)

// acceptDelay follows a failed accept, as when the process has no file descriptors left.
const acceptDelay = 100 * time.Millisecond

// fullWarningInterval is the least time between the warnings that an endpoint has reached MaxPeers.
const fullWarningInterval = time.Minute

// Bind accepts peers at tcp://HOST:PORT, ipc://PATH or inproc://NAME. The host * means every interface, and the port
// * or 0 any free port. It returns the endpoint that was bound, with that port.
func (s *socket) Bind(endpoint string) (string, error) {
	bound, err := s.bind(endpoint)
	if err != nil {
		return "", fmt.Errorf("bind %q: %w", endpoint, err)
	}
	return bound, nil
}

func (s *socket) bind(endpoint string) (string, error) {
	local, err := parseEndpoint(endpoint, &s.options)
	if err != nil {
		return "", err
	}
	l, err := local.listen(s.lifetime)
	if err != nil {
		return "", err
	}
	raiseBacklog(l)
	local.address = l.Addr().String()
	log := s.options.Logger.With("socket", s.kind, "endpoint", local.String())

	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isClosed {
		_ = l.Close() // it has accepted nothing
		return "", ErrClosed
	}
	a := &attachment{names: []string{endpoint, local.String()}, isBound: true}
	s.addAttachmentLocked(a)
	s.spawn(a, func() { s.accept(a, l, log) })
	s.spawn(a, func() {
		<-a.lifetime.Done()
		_ = l.Close() // nothing is pending on a listener
	})
	return local.String(), nil
}

func (s *socket) accept(a *attachment, l net.Listener, log *slog.Logger) {
	slots := make(chan struct{}, s.options.MaxPeers)
	var warned time.Time
	for {
		if len(slots) == cap(slots) && time.Since(warned) >= fullWarningInterval {
			warned = time.Now()
			log.Warn("zmq: an endpoint has reached Options.MaxPeers, so further peers wait", "peers", cap(slots))
		}
		select {
		case slots <- struct{}{}:
		case <-a.lifetime.Done():
			return
		}
		conn, err := l.Accept()
		if err == nil {
			s.spawn(a, func() {
				s.serve(a, conn, log)
				<-slots
			})
			continue
		}
		if a.lifetime.Err() != nil {
			return
		}
		<-slots
		log.Warn("zmq: cannot accept a connection", "error", err)
		time.Sleep(acceptDelay)
	}
}

// serve talks to a peer that has connected. It returns only when the application has received the peer's last
// message, so that MaxPeers also bounds the queues of peers that have left.
func (s *socket) serve(a *attachment, conn net.Conn, log *slog.Logger) {
	in := new(inbox)
	peer := &session{socket: s, pipe: s.newPipe(a, in), accepted: true, log: log.With("peer", conn.RemoteAddr())}
	_ = peer.run(conn) // it logs the error

	s.mu.Lock()
	defer s.mu.Unlock()
	for in.length > 0 && a.lifetime.Err() == nil {
		s.waitLocked(a.lifetime, &in.drained)
	}
}
