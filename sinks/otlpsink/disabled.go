//go:build nootlp

package otlpsink

import (
	"errors"

	"github.com/weir-agent/weir/sinks"
)

// Built reports whether this build includes the sink.
const Built = false

// New returns an error because this build excludes the gRPC client.
func New(Options) (sinks.Sink, error) {
	return nil, errors.New("sink.type: weir was built without otlp (build tag nootlp)")
}
