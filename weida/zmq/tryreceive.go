package zmq

import "context"

// whenEmpty says what a receive does if no message is waiting.
type whenEmpty int

const (
	block  whenEmpty = iota
	giveUp           // with ErrNoMessage
)

// TryReceive is like Receive, but returns [ErrNoMessage] instead of waiting.
func (s *Pull) TryReceive() ([][]byte, error) { return s.receive(context.Background(), giveUp) }

// TryReceive is like Receive, but returns [ErrNoMessage] instead of waiting.
func (s *Pair) TryReceive() ([][]byte, error) { return s.receive(context.Background(), giveUp) }

// TryReceive is like Receive, but returns [ErrNoMessage] instead of waiting.
func (s *Dealer) TryReceive() ([][]byte, error) { return s.receive(context.Background(), giveUp) }

// TryReceive is like Receive, but returns [ErrNoMessage] instead of waiting.
func (s *Router) TryReceive() ([][]byte, error) { return s.receive(context.Background(), giveUp) }

// TryReceive is like Receive, but returns [ErrNoMessage] instead of waiting.
func (s *Req) TryReceive() ([][]byte, error) { return s.receive(context.Background(), giveUp) }

// TryReceive is like Receive, but returns [ErrNoMessage] instead of waiting.
func (s *Rep) TryReceive() ([][]byte, error) { return s.receive(context.Background(), giveUp) }

// TryReceive is like Receive, but returns [ErrNoMessage] instead of waiting.
func (s *subscriber) TryReceive() ([][]byte, error) { return s.receive(context.Background(), giveUp) }

// TryReceive is like Receive, but returns [ErrNoMessage] instead of waiting.
func (s *XPub) TryReceive() ([][]byte, error) { return s.receive(context.Background(), giveUp) }
