// Package host lets a program of this module tell a drain how it is hosted, through the context of Drain.Run. Other
// programs cannot, so their drains leave the process alone.
package host

import "context"

type ownProcessKey struct{}

// WithOwnProcess returns a context for a drain in one of weir's own programs. Only such a drain may lock a thread,
// lower its priority and end it. In another program, that thread could be the main thread, or the parent of a child
// process with Pdeathsig.
func WithOwnProcess(ctx context.Context) context.Context {
	return context.WithValue(ctx, ownProcessKey{}, true)
}

// OwnsProcess reports whether ctx comes from WithOwnProcess.
func OwnsProcess(ctx context.Context) bool { return ctx.Value(ownProcessKey{}) != nil }
