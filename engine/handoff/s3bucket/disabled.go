//go:build nos3

package s3bucket

import (
	"errors"

	"github.com/weir-agent/weir/engine/handoff"
)

// New returns an error because this build excludes the S3 client.
func New(Options) (_ handoff.Bucket, release func(), _ error) {
	return nil, nil, errors.New("handoff.url: weir was built without s3 (build tag nos3)")
}
