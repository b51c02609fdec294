package transport

import "context"

// Next receives the next value from ready. It returns cause() once done is closed, or ctx.Err() if
// ctx is done first. Links and listeners use it to implement their Accept methods.
func Next[T any](ctx context.Context, ready <-chan T, done <-chan struct{}, cause func() error) (next T, err error) {
	select {
	case <-done: // takes priority over a ready value
		return next, cause()
	default:
	}
	select {
	case next = <-ready:
		return next, nil
	case <-done:
		return next, cause()
	case <-ctx.Done():
		return next, ctx.Err()
	}
}
