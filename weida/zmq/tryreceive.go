package zmq

import "context"

// noWait is a context with which Receive returns [ErrNoMessage] instead of waiting. One that has expired cannot serve
// for this, because a canceled loop must end even if messages keep arriving.
type noWait struct{ context.Context }

func tryReceive(s receiver) ([][]byte, error) {
	return s.Receive(noWait{context.Background()})
}

// TryReceive is like Receive, but returns [ErrNoMessage] instead of waiting.
func (s *Pull) TryReceive() ([][]byte, error) { return tryReceive(s) }

// TryReceive is like Receive, but returns [ErrNoMessage] instead of waiting.
func (s *Pair) TryReceive() ([][]byte, error) { return tryReceive(s) }

// TryReceive is like Receive, but returns [ErrNoMessage] instead of waiting.
func (s *Dealer) TryReceive() ([][]byte, error) { return tryReceive(s) }

// TryReceive is like Receive, but returns [ErrNoMessage] instead of waiting.
func (s *Router) TryReceive() ([][]byte, error) { return tryReceive(s) }

// TryReceive is like Receive, but returns [ErrNoMessage] instead of waiting.
func (s *Req) TryReceive() ([][]byte, error) { return tryReceive(s) }

// TryReceive is like Receive, but returns [ErrNoMessage] instead of waiting.
func (s *Rep) TryReceive() ([][]byte, error) { return tryReceive(s) }

// TryReceive is like Receive, but returns [ErrNoMessage] instead of waiting.
func (s *subscriber) TryReceive() ([][]byte, error) { return tryReceive(s) }

// TryReceive is like Receive, but returns [ErrNoMessage] instead of waiting.
func (s *XPub) TryReceive() ([][]byte, error) { return tryReceive(s) }
