//go:build nos3

package s3sink

import (
	"errors"

	"github.com/weir-agent/weir/sinks"
)

// Built reports whether this build includes the sink.
const Built = false

// New returns an error because this build excludes the S3 client.
func New(Options) (sinks.Sink, error) {
	return nil, errors.New("sink.type: weir was built without s3 (build tag nos3)")
}
