package session

import "context"

// Turn lets one goroutine at a time send a complete message on a link. The streams of a link share its receive window,
// and a receiver may read one message at a time. If later messages could fill the window, the first would never end.
type Turn chan struct{}

// NewTurn returns a Turn that is free.
func NewTurn() Turn { return make(Turn, 1) }

// Take waits for the turn, or until ctx is done. On success, the caller must call Release.
func (t Turn) Take(ctx context.Context) error {
	select {
	case t <- struct{}{}: // a free turn is taken even if ctx is done
		return nil
	default:
	}
	select {
	case t <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Release passes the turn on.
func (t Turn) Release() { <-t }
