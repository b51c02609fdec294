package zmq

import "context"

// subscriber is the pattern of SUB and XSUB.
type subscriber struct {
	socket
	filter *filter
}

func (s *subscriber) open(k kind, o Options) error {
	s.filter = newFilter()
	return s.socket.open(k, o, s)
}

// Receive waits for a message that matches a subscription, from each peer in turn.
func (s *subscriber) Receive(ctx context.Context) ([][]byte, error) {
	return s.receive(ctx, block)
}

func (s *subscriber) receive(ctx context.Context, empty whenEmpty) ([][]byte, error) {
	for {
		frames, isWanted, err := s.next(ctx, empty)
		if isWanted || err != nil {
			return frames, err
		}
	}
}

// next checks a message against the filter, since it may have been sent before a subscription was canceled.
func (s *subscriber) next(ctx context.Context, empty whenEmpty) (frames [][]byte, isWanted bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	d, err := s.receiveLocked(ctx, empty)
	if err != nil {
		return nil, false, err
	}
	return d.frames, s.filter.matches(d.frames[0]), nil
}

// change tells the peers only of a prefix's first subscription and its last cancellation, because libzmq's
// publishers do not count. The high-water mark does not apply: a lost subscription would never be repeated.
func (s *subscriber) change(ctx context.Context, change subscription) error {
	if err := change.check(); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.usableLocked(ctx); err != nil {
		return err
	}
	hasChanged := s.filter.apply(change)
	isRepeated := s.options.Verbose && !change.isCancel
	if !hasChanged && !isRepeated {
		return nil
	}
	for _, p := range s.pipes {
		p.out.addFrames(change.encode(p.hasCommands))
	}
	return nil
}

func (s *subscriber) connectedLocked(p *pipe, _ string) error {
	for prefix := range s.filter.counts {
		p.out.addFrames(subscription{prefix: prefix}.encode(p.hasCommands))
	}
	return nil
}

// Sub receives the messages of [Pub] and [XPub] peers that it has subscribed to (RFC 29). At first, that is none.
type Sub struct{ subscriber }

// NewSub creates a SUB socket.
func NewSub(o Options) (*Sub, error) {
	s := new(Sub)
	return opened(s, s.open("SUB", o))
}

// Subscribe asks all present and future peers for the messages whose first frame begins with prefix. The empty
// prefix matches every message. A prefix has at most 4,096 bytes.
func (s *Sub) Subscribe(prefix string) error {
	return s.change(context.Background(), subscription{prefix: prefix})
}

// Unsubscribe undoes one call of Subscribe with the same prefix.
func (s *Sub) Unsubscribe(prefix string) error {
	return s.change(context.Background(), subscription{prefix: prefix, isCancel: true})
}

// XSub is a [Sub] that takes its subscriptions as messages, in the form that [XPub.Receive] returns (RFC 29).
type XSub struct{ subscriber }

// NewXSub creates an XSUB socket.
func NewXSub(o Options) (*XSub, error) {
	s := new(XSub)
	return opened(s, s.open("XSUB", o))
}

// Send subscribes if the message is one frame of the byte 1 and a prefix, and unsubscribes if the byte is 0. It
// queues any other message for each peer whose queue has room, and never waits.
func (s *XSub) Send(ctx context.Context, frames ...[]byte) error {
	if change, ok := parseSubscription(frames); ok {
		return s.change(ctx, change)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.sendableLocked(ctx, frames); err != nil {
		return err
	}
	for _, p := range s.pipes {
		if s.hasRoomLocked(p) {
			p.out.addMessage(nil, frames)
		}
	}
	return nil
}
