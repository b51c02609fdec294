package httpclient

import (
	"context"

	"github.com/weir-agent/weir/sinks"
)

// Gate is implemented by a sinks.Monitor that limits the requests of a call, as the drain's does.
type Gate interface {
	// AwaitRequest blocks until the next request may start. It fails only if ctx is done.
	AwaitRequest(ctx context.Context) error
	// AllowRetry reports whether a failed request may be repeated within the call.
	AllowRetry() bool
}

func gateOf(b sinks.Batch) Gate {
	if gate, ok := b.Monitor.(Gate); ok {
		return gate
	}
	return unlimited{}
}

type unlimited struct{}

func (unlimited) AwaitRequest(context.Context) error { return nil }

func (unlimited) AllowRetry() bool { return true }
