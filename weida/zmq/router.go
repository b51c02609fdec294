package zmq

import (
	"context"
	"encoding/binary"
	"fmt"
)

// Dealer sends to its peers in turn and receives from all, in any order (RFC 28). It changes no message, so a
// request for a [Rep] must begin with an empty frame.
type Dealer struct{ socket }

// NewDealer creates a DEALER socket.
func NewDealer(o Options) (*Dealer, error) {
	s := new(Dealer)
	return opened(s, s.open("DEALER", o, s))
}

// Send queues a message for one peer, for each in turn. It skips peers whose queue is full, and waits if all are.
func (s *Dealer) Send(ctx context.Context, frames ...[]byte) error {
	return s.sendInTurn(ctx, frames)
}

// Receive waits for a message, from each peer in turn.
func (s *Dealer) Receive(ctx context.Context) ([][]byte, error) {
	return s.receive(ctx, block)
}

// Router addresses each peer by its identity, which is the first frame of each message in either direction (RFC 28).
// A peer whose identity is in use is turned away until the other has left, unless Options.Handover is set.
type Router struct {
	socket
	byIdentity map[string]*pipe
	identities map[*pipe]string
	generated  uint64 // the number of identities that the socket has chosen
}

// NewRouter creates a ROUTER socket.
func NewRouter(o Options) (*Router, error) {
	s := &Router{byIdentity: make(map[string]*pipe), identities: make(map[*pipe]string)}
	return opened(s, s.open("ROUTER", o, s))
}

// Send queues the rest of a message for the peer that its first frame names. It never waits: if that peer is not
// connected or its queue is full, the error wraps [ErrUnroutable].
func (s *Router) Send(ctx context.Context, frames ...[]byte) error {
	if len(frames) < 2 {
		return fmt.Errorf("%w: it needs an identity and at least one more frame", ErrUnroutable)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.usableLocked(ctx); err != nil {
		return err
	}
	p := s.byIdentity[string(frames[0])]
	if p == nil || p.isBroken || s.isClosingLocked(p) {
		return fmt.Errorf("%w: no peer has the identity %.255q", ErrUnroutable, string(frames[0]))
	}
	if !s.hasRoomLocked(p) {
		return fmt.Errorf("%w: the queue for %q is full", ErrUnroutable, string(frames[0]))
	}
	p.out.addMessage(nil, frames[1:])
	return nil
}

// Receive waits for a message, from each peer in turn. It adds the peer's identity as the first frame.
func (s *Router) Receive(ctx context.Context) ([][]byte, error) {
	return s.receive(ctx, block)
}

func (s *Router) connectedLocked(p *pipe, identity string) error {
	if identity == "" {
		identity = s.generateIdentityLocked()
	}
	if older := s.byIdentity[identity]; older != nil {
		isGenerated := identity[0] == 0
		if !s.options.Handover || isGenerated {
			return fmt.Errorf("another peer has the identity %q; see Options.Handover", identity)
		}
		// If the older connection were closed, a peer that is alive would reconnect and take the identity back.
		s.nameLocked(older, s.generateIdentityLocked())
		p.out.takeOver(&older.out)
	}
	s.nameLocked(p, identity)
	return nil
}

func (s *Router) generateIdentityLocked() string {
	s.generated++
	// Identities that begin with a zero byte are reserved for this.
	return string(binary.BigEndian.AppendUint64([]byte{0}, s.generated))
}

func (s *Router) nameLocked(p *pipe, identity string) {
	s.byIdentity[identity] = p
	s.identities[p] = identity
}

func (s *Router) receivedLocked(p *pipe, frames [][]byte) error {
	addressed := make([][]byte, 0, 1+len(frames))
	addressed = append(addressed, []byte(s.identities[p]))
	addressed = append(addressed, frames...)
	s.deliverLocked(p.in, delivery{frames: addressed})
	return nil
}

func (s *Router) disconnectedLocked(p *pipe) {
	delete(s.byIdentity, s.identities[p])
	delete(s.identities, p)
}
