package steer

import "context"

// Gate is called before a lost link is dialed again after a failed attempt, with the error of that attempt. It delays
// the dial for as long as it blocks, and must return when ctx is done.
type Gate func(ctx context.Context, failure error)

type gateKey struct{}

// WithGate returns a context for a call of Connect whose redials wait for gate.
func WithGate(ctx context.Context, gate Gate) context.Context {
	return context.WithValue(ctx, gateKey{}, gate)
}

// AwaitGate calls the Gate of ctx, if it has one.
func AwaitGate(ctx context.Context, failure error) {
	if gate, ok := ctx.Value(gateKey{}).(Gate); ok {
		gate(ctx, failure)
	}
}
