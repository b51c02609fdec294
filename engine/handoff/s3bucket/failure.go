//go:build !nos3

package s3bucket

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/smithy-go"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/weir-agent/weir/engine/handoff"
	"github.com/weir-agent/weir/internal/system/s3client"
	"github.com/weir-agent/weir/sinks"
)

// failure is a failed request. Its text is one short line without secrets, and without what differs for each request.
type failure struct {
	status int    // 0 if there was no response
	code   string // S3's name for the error
	text   string
}

func (f *failure) Error() string { return f.text }

// Is lets a refusal for want of a right count as handoff.ErrDenied. So does that of an archived object.
func (f *failure) Is(target error) bool {
	return target == handoff.ErrDenied && (f.code == "AccessDenied" || f.code == "InvalidObjectState")
}

func (f *failure) isSkewed() bool { return f.code == "RequestTimeTooSkewed" }

func (f *failure) isMissingObject() bool {
	return f.status == http.StatusNotFound && f.code != "NoSuchBucket"
}

// explain converts an error of the SDK. A server may quote the credentials in its answer.
func explain(err error, region string, credentials aws.Credentials) *failure {
	f := &failure{text: err.Error()}
	response, _ := errors.AsType[*smithyhttp.ResponseError](err)
	hasResponse := response != nil && response.Response != nil && response.Response.Response != nil
	if unsent, ok := errors.AsType[*url.Error](err); ok {
		f.text = unsent.Err.Error()
	} else if hasResponse {
		f.status = response.HTTPStatusCode()
		f.text = fmt.Sprintf("%d: %v", f.status, response.Err)
		if api, ok := errors.AsType[smithy.APIError](err); ok {
			f.code = api.ErrorCode()
			f.text = fmt.Sprintf("%d %s: %s", f.status, f.code, api.ErrorMessage())
		}
		if actual := response.Response.Header.Get(s3client.RegionHeader); actual != "" && actual != region {
			f.text = fmt.Sprintf("%d %s: the bucket is in the region %s, not in %s", f.status, f.code, actual, region)
		}
	}
	f.text = sinks.CleanReason(f.text, credentials.SecretAccessKey, credentials.SessionToken)
	return f
}
