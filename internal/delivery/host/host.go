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

type cutoffKey struct{}

// WithCutoff returns a context for a drain whose stop cancels its calls once cutoff is closed, instead of after nine
// tenths of Options.StopTimeout. They then have the last tenth to return.
func WithCutoff(ctx context.Context, cutoff <-chan struct{}) context.Context {
	return context.WithValue(ctx, cutoffKey{}, cutoff)
}

// Cutoff returns the channel of WithCutoff, or nil.
func Cutoff(ctx context.Context) <-chan struct{} {
	cutoff, _ := ctx.Value(cutoffKey{}).(<-chan struct{})
	return cutoff
}
