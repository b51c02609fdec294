package zmq

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/weir-agent/weir/weida/zmq/internal/zmtp"
)

// maxHeartbeatBytes limits the PINGs and PONGs that wait for a peer that does not read.
const maxHeartbeatBytes = 256

// session moves messages between one connection and a pipe.
type session struct {
	socket *socket
	pipe   *pipe
	link   *link
	log    *slog.Logger

	accepted   bool // the peer made the connection
	keepsPipe  bool // the pipe is in the socket before and after the session
	isAttached bool
	shookHands bool
}

// run talks to the peer until the connection or the socket ends, and closes the connection.
func (s *session) run(conn net.Conn) error {
	s.link = newLink(conn, s.socket.kind, &s.socket.options)
	ctx, cancel := context.WithCancel(s.socket.lifetime)
	context.AfterFunc(ctx, func() { _ = conn.Close() }) // it ends reads and writes
	var helpers sync.WaitGroup

	err := s.link.handshake(s.accepted, s.attach)
	if err == nil {
		s.shookHands = true
		helpers.Go(func() { s.write(ctx) })
		if s.socket.options.HeartbeatInterval > 0 && s.link.hasCommands {
			s.link.source.timeout = s.socket.options.HeartbeatTimeout
			helpers.Go(func() { s.ping(ctx) })
		}
		err = s.read(ctx)
	}
	cancel()
	helpers.Wait()
	s.detach()
	_ = conn.Close() // so that it is closed when Close returns
	s.logEnd(err)
	return err
}

func (s *session) logEnd(err error) {
	_, isNetwork := errors.AsType[*net.OpError](err)
	isUsual := isNetwork || errors.Is(err, io.EOF) || errors.Is(err, io.ErrClosedPipe) || errors.Is(err, ErrClosed)
	// A peer that accepts a connection and then leaves the handshake is probably configured differently.
	wasTurnedAway := !s.accepted && !s.shookHands && errors.Is(err, io.EOF)
	if s.socket.lifetime.Err() != nil || isUsual && !wasTurnedAway {
		s.log.Debug("zmq: a connection has ended", "error", err)
		return
	}
	s.log.Warn("zmq: a connection has failed", "error", err)
}

func (s *session) attach(identity string) error {
	s.socket.mu.Lock()
	defer s.socket.mu.Unlock()
	if !s.keepsPipe {
		if err := s.socket.addPipeLocked(s.pipe); err != nil {
			return err
		}
	}
	s.isAttached = true
	s.pipe.hasCommands = s.link.hasCommands
	return s.socket.pattern.connectedLocked(s.pipe, identity)
}

func (s *session) detach() {
	if !s.isAttached {
		return
	}
	s.socket.mu.Lock()
	s.pipe.connection = connection{}
	unsent := 0
	if !s.keepsPipe {
		unsent = s.socket.removePipeLocked(s.pipe)
	}
	s.socket.pattern.disconnectedLocked(s.pipe)
	s.socket.writable.fire()
	s.socket.mu.Unlock()
	s.socket.logDiscarded(s.log, unsent)
}

func (s *socket) logDiscarded(log *slog.Logger, messages int) {
	isReportedByClose := s.lifetime.Err() != nil
	if messages > 0 && !isReportedByClose {
		log.Warn("zmq: discarded the messages for a peer that has gone", "messages", messages)
	}
}

func (s *session) read(ctx context.Context) error {
	for {
		frames, command, err := s.link.receive()
		if err != nil {
			return err
		}
		if frames == nil {
			err = s.obey(ctx, command)
		} else {
			err = s.deliver(ctx, frames)
		}
		if err != nil {
			return err
		}
	}
}

// obey handles a command. It ignores those that it does not know, which later versions may add.
func (s *session) obey(ctx context.Context, command zmtp.Command) error {
	switch command.Name {
	case zmtp.Ping:
		pong, ttl, err := zmtp.AnswerPing(command)
		if err != nil {
			return err
		}
		s.link.source.ttl = ttl
		s.queueHeartbeat(pong)
	case zmtp.Subscribe, zmtp.Cancel:
		if s.socket.kind.publishes() {
			change := subscription{prefix: string(command.Data), isCancel: command.Name == zmtp.Cancel}
			return s.deliver(ctx, change.message())
		}
	}
	return nil
}

// deliver gives a message to the pattern. It then waits while the application is behind, so that the connection's
// flow control slows the peer down.
func (s *session) deliver(ctx context.Context, frames [][]byte) error {
	socket := s.socket
	socket.mu.Lock()
	defer socket.mu.Unlock()
	if socket.isClosed {
		return nil // keep reading, to see the peer's end
	}
	if err := socket.pattern.receivedLocked(s.pipe, frames); err != nil {
		return err
	}
	for _, in := range [...]*inbox{s.pipe.in, &socket.notices} {
		for in.length >= socket.options.ReceiveHighWaterMark && !socket.isClosed {
			socket.waitLocked(ctx, &in.drained)
		}
	}
	return nil
}

func (s *session) ping(ctx context.Context) {
	ticker := time.NewTicker(s.socket.options.HeartbeatInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			s.queueHeartbeat(zmtp.NewPing())
		case <-ctx.Done():
			return
		}
	}
}

func (s *session) queueHeartbeat(c zmtp.Command) {
	s.socket.mu.Lock()
	defer s.socket.mu.Unlock()
	if len(s.pipe.heartbeats) < maxHeartbeatBytes {
		s.pipe.heartbeats = c.Append(s.pipe.heartbeats)
		s.pipe.out.filled.fire()
	}
}

func (s *session) write(ctx context.Context) {
	for {
		b := s.nextBatch(ctx)
		if b == nil {
			s.closeWrite()
			return
		}
		if err := s.link.write(b.frames); err != nil {
			s.abandon(b)
			return
		}
		s.pipe.out.recycle(b)
	}
}

// nextBatch waits for something to write. It returns nil if there will be nothing more.
func (s *session) nextBatch(ctx context.Context) *batch {
	s.socket.mu.Lock()
	defer s.socket.mu.Unlock()
	p := s.pipe
	for ctx.Err() == nil {
		switch {
		case len(p.heartbeats) > 0:
			b := p.out.newBatch()
			b.frames = append(b.frames, p.heartbeats...)
			p.heartbeats = p.heartbeats[:0]
			return b
		case p.out.batches.length > 0:
			b := p.out.take()
			p.hasSent = p.hasSent || b.messages > 0
			s.socket.writable.fire()
			return b
		case s.socket.isClosed:
			return nil
		}
		s.socket.waitLocked(ctx, &p.out.filled)
	}
	return nil
}

// closeWrite lets the peer read to the end and close its side.
func (s *session) closeWrite() {
	// An error means that the connection has ended already.
	if conn, ok := s.link.conn.(interface{ CloseWrite() error }); ok {
		_ = conn.CloseWrite()
	} else {
		_ = s.link.conn.Close()
	}
}

// abandon gives up a batch whose write has failed. A part of it may have arrived, and ZeroMQ never sends a message
// twice. The connection stays open, because the reader has yet to take what the peer sent before it left.
func (s *session) abandon(b *batch) {
	s.socket.mu.Lock()
	s.pipe.isBroken = true
	s.socket.discarded += b.messages
	s.socket.mu.Unlock()
	s.socket.logDiscarded(s.log, b.messages)
}
