package zmq

import (
	"context"
	"fmt"
)

// publisher is the pattern of PUB and XPUB.
type publisher struct {
	socket
	filters map[*pipe]*filter
	union   *filter // counts the peers that have each prefix
}

func (s *publisher) open(k kind, o Options) error {
	s.filters = make(map[*pipe]*filter)
	s.union = newFilter()
	return s.socket.open(k, o, s)
}

// Send queues a message for each peer that has subscribed to a prefix of its first frame. It never waits: a peer
// whose queue is full misses the message, and so does one whose subscription has not arrived yet.
func (s *publisher) Send(ctx context.Context, frames ...[]byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.sendableLocked(ctx, frames); err != nil {
		return err
	}
	for _, p := range s.pipes {
		if s.hasRoomLocked(p) && s.filters[p].matches(frames[0]) {
			p.out.addMessage(nil, frames)
		}
	}
	return nil
}

func (s *publisher) connectedLocked(p *pipe, _ string) error {
	s.filters[p] = newFilter()
	return nil
}

func (s *publisher) receivedLocked(p *pipe, frames [][]byte) error {
	change, isSubscription := parseSubscription(frames)
	if !isSubscription {
		if s.kind == "XPUB" {
			s.deliverLocked(p.in, delivery{frames: frames})
		}
		return nil
	}
	if err := change.check(); err != nil {
		return err
	}
	f := s.filters[p]
	if f.apply(change) {
		s.countLocked(change)
	}
	if f.bytes > maxSubscriptionBytes {
		return fmt.Errorf("the peer's %d subscriptions take more than %d bytes", len(f.counts), maxSubscriptionBytes)
	}
	return nil
}

func (s *publisher) disconnectedLocked(p *pipe) {
	for prefix := range s.filters[p].counts {
		s.countLocked(subscription{prefix: prefix, isCancel: true})
	}
	delete(s.filters, p)
}

// countLocked notes that one peer has gained or lost a prefix.
func (s *publisher) countLocked(change subscription) {
	if s.kind == "XPUB" && s.union.apply(change) {
		s.deliverLocked(&s.notices, delivery{frames: change.message()})
	}
}

// Pub sends each message to the [Sub] and [XSub] peers that want it (RFC 29).
type Pub struct{ publisher }

// NewPub creates a PUB socket.
func NewPub(o Options) (*Pub, error) {
	s := new(Pub)
	return opened(s, s.open("PUB", o))
}

// XPub is a [Pub] that shows its subscriptions to the application (RFC 29). The application must receive them,
// because the socket stops reading subscriptions while its receive queue is full.
type XPub struct{ publisher }

// NewXPub creates an XPUB socket.
func NewXPub(o Options) (*XPub, error) {
	s := new(XPub)
	return opened(s, s.open("XPUB", o))
}

// Receive waits for a message. When a prefix gets its first subscriber, the message is one frame of the byte 1 and
// the prefix. When it loses its last, the byte is 0. Any other message was sent by an [XSub].
func (s *XPub) Receive(ctx context.Context) ([][]byte, error) {
	return s.receive(ctx)
}
