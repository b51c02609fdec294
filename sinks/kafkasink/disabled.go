//go:build nokafka

package kafkasink

import (
	"errors"

	"github.com/weir-agent/weir/sinks"
)

// Built reports whether this build includes the sink.
const Built = false

// New returns an error because this build excludes the Kafka client.
func New(Options) (sinks.Sink, error) {
	return nil, errors.New("sink.type: weir was built without kafka (build tag nokafka)")
}
