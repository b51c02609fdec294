package zmq

import "context"

// Push distributes messages among [Pull] peers (RFC 30).
type Push struct{ socket }

// NewPush creates a PUSH socket.
func NewPush(o Options) (*Push, error) {
	s := new(Push)
	return opened(s, s.open("PUSH", o, s))
}

// Send queues a message for one peer, for each in turn. It skips peers whose queue is full, and waits if all are.
func (s *Push) Send(ctx context.Context, frames ...[]byte) error {
	return s.sendInTurn(ctx, frames)
}

func (s *Push) receivedLocked(*pipe, [][]byte) error { return nil }

// Pull collects messages from [Push] peers (RFC 30).
type Pull struct{ socket }

// NewPull creates a PULL socket.
func NewPull(o Options) (*Pull, error) {
	s := new(Pull)
	return opened(s, s.open("PULL", o, s))
}

// Receive waits for a message, from each peer in turn.
func (s *Pull) Receive(ctx context.Context) ([][]byte, error) {
	return s.receive(ctx, block)
}

// Pair exchanges messages with one other Pair (RFC 31). A second peer is turned away until the first has left.
type Pair struct{ socket }

// NewPair creates a PAIR socket.
func NewPair(o Options) (*Pair, error) {
	s := new(Pair)
	return opened(s, s.open("PAIR", o, s))
}

// Send queues a message. It waits while there is no peer, or the peer's queue is full.
func (s *Pair) Send(ctx context.Context, frames ...[]byte) error {
	return s.sendInTurn(ctx, frames)
}

// Receive waits for a message.
func (s *Pair) Receive(ctx context.Context) ([][]byte, error) {
	return s.receive(ctx, block)
}
