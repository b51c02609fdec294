//go:build !nos3

package s3sink

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"net/http"
	"strings"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/smithy-go"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/weir-agent/weir/sinks"
)

const (
	// hashKey names the metadata that has the SHA-256 hash of an object's bytes, in hex. An ETag cannot serve for that,
	// because it depends on the encryption and on the parts.
	hashKey = "weir-sha256"
	// suffixLength is the number of random characters that make the name of a copy unique.
	suffixLength = 12

	copyDiffers    = "an object of the batch's name exists, but its hash or size does not match: stored a copy"
	copyUnreadable = "an object of the batch's name exists, but weir cannot read it: stored a copy; " +
		"grant s3:GetObject to avoid such duplicates"
)

// create writes o without overwriting an object. It returns a warning if it has stored o under another name.
//
// A 412 alone does not prove that the records are stored. The object may have been cut short by a crash of the server,
// and a gateway or a policy can answer 412 where there is no object. So either the object is verified, or the records
// are uploaded again under a name that is certainly new. A 412 for that name is an error like any other.
func (s *Sink) create(ctx context.Context, c *client, o object) (warning string, err error) {
	sum := sha256.Sum256(o.data)
	o.metadata = map[string]string{hashKey: hex.EncodeToString(sum[:])}
	o.ifNoneMatch = aws.String("*")
	if err := s.write(ctx, c, o); !isPreconditionFailed(err) {
		return "", err
	}
	found, err := c.api.HeadObject(ctx, &s3.HeadObjectInput{Bucket: &s.opts.Bucket, Key: &o.name})
	switch {
	case err == nil && o.matches(found):
		return "", nil
	case err == nil:
		warning = copyDiffers
	case outcomeOf(err, c).Verdict == sinks.Retry:
		return "", err
	default:
		warning = copyUnreadable
	}
	extension := s.opts.extension()
	o.name = strings.TrimSuffix(o.name, extension) + "-" + strings.ToLower(rand.Text()[:suffixLength]) + extension
	return warning, s.write(ctx, c, o)
}

func (o object) matches(found *s3.HeadObjectOutput) bool {
	return found.Metadata[hashKey] == o.metadata[hashKey] && aws.ToInt64(found.ContentLength) == int64(len(o.data))
}

// isPreconditionFailed also recognizes the error in a 200, with which a multipart upload can end.
func isPreconditionFailed(err error) bool {
	if e, ok := errors.AsType[smithy.APIError](err); ok && e.ErrorCode() == "PreconditionFailed" {
		return true
	}
	resp, ok := errors.AsType[*smithyhttp.ResponseError](err)
	hasResponse := ok && resp.Response != nil && resp.Response.Response != nil
	return hasResponse && resp.HTTPStatusCode() == http.StatusPreconditionFailed
}
