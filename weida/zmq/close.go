package zmq

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// losses is what Close, Disconnect or Unbind has to report.
type losses struct {
	unsent  int   // messages that were queued but never written
	failure error // why a connection ended while written messages may have been unread
}

// explain returns nil if nothing was lost. isFinished is the result of lingering.
func (l *losses) explain(isFinished bool, linger time.Duration) error {
	var errs []error
	if l.unsent > 0 {
		errs = append(errs, fmt.Errorf("discarded %d unsent messages, because no peer took them in time", l.unsent))
	}
	switch {
	case linger < 0: // the application does not ask whether its messages were read
	case l.failure != nil:
		errs = append(errs, fmt.Errorf("a peer may not have read all messages when its connection failed: %w", l.failure))
	case !isFinished && l.unsent == 0:
		errs = append(errs, fmt.Errorf("a peer had not read all messages after %v, and may lose the rest; raise "+
			"Options.Linger", linger))
	}
	return errors.Join(errs...)
}

// Close waits up to Options.Linger for the peers to read what was sent, and then ends all connections. Calls that are
// waiting return [ErrClosed].
//
// It returns an error if it had to discard messages, if a peer was still reading them, or if a connection failed
// with messages in transit. A PUSH, DEALER or PAIR socket also reports what it has lost since its last Send. Earlier
// losses are logged, and so are the messages that a publisher has queued for a subscriber that is away.
func (s *socket) Close() error {
	if wasOpen := s.shut(); !wasOpen {
		s.tasks.Wait()
		return nil
	}
	isFinished := s.linger(func(*pipe) bool { return true })
	s.end()
	s.tasks.Wait()

	if err := s.lost.explain(isFinished, s.options.Linger); err != nil {
		return fmt.Errorf("close a %s socket: %w", s.kind, err)
	}
	return nil
}

// shut closes the socket to the application.
func (s *socket) shut() (wasOpen bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isClosed {
		return false
	}
	s.isClosed = true
	if !s.kind.reportsLastSend() || s.options.Linger < 0 {
		s.lost = losses{}
	}
	s.readable.fire()
	s.writable.fire()
	s.notices.drained.fire()
	for _, p := range s.pipes {
		p.in.drained.fire()
		p.out.filled.fire()
	}
	return true
}

// linger waits until the selected peers have read what the socket has sent, and reports whether they have.
func (s *socket) linger(isSelectedLocked func(*pipe) bool) bool {
	if dropped := s.dropForAbsentSubscribers(isSelectedLocked); dropped > 0 {
		s.options.Logger.Warn("zmq: discarded the messages for a peer that has gone", "socket", s.kind, "messages", dropped)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), s.options.Linger)
	defer cancel()
	isAwaited := func(p *pipe) bool { return isSelectedLocked(p) && p.needsLinger() }
	for ctx.Err() == nil && slices.ContainsFunc(s.pipes, isAwaited) {
		s.waitLocked(ctx, &s.writable)
	}
	return !slices.ContainsFunc(s.pipes, isAwaited)
}

// dropForAbsentSubscribers keeps a subscriber that has left from delaying or failing a publisher's Close. Programs
// rely on that, and the pattern allows the drop.
func (s *socket) dropForAbsentSubscribers(isSelectedLocked func(*pipe) bool) (messages int) {
	if !s.kind.publishes() {
		return 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.pipes {
		if isSelectedLocked(p) && !p.isConnected {
			messages += p.out.discard()
		}
	}
	return messages
}

// needsLinger reports whether closing the connection now could lose messages. Any input, such as a PING, resets a
// closed TCP connection, which destroys what the peer has not read yet. A connection that has carried messages
// therefore stays until the peer closes it.
func (p *pipe) needsLinger() bool {
	return p.out.messages > 0 || p.hasSent
}

// isClosingLocked reports whether a pipe will get no more messages to send.
func (s *socket) isClosingLocked(p *pipe) bool {
	return s.isClosed || p.origin.removal != nil
}

// lossesLocked returns where a pipe's losses are counted.
func (s *socket) lossesLocked(p *pipe) *losses {
	if p.origin.removal != nil {
		return p.origin.removal
	}
	return &s.lost
}
