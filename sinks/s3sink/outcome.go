//go:build !nos3

package s3sink

import (
	"errors"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/aws/smithy-go"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/weir-agent/weir/internal/system/s3client"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/setup"
)

// outcomeOf maps the result of an attempt to the batch's outcome. c is nil if the attempt failed
// before it had a client.
func outcomeOf(err error, c *client) sinks.Outcome {
	if err == nil {
		return sinks.Outcome{Verdict: sinks.Delivered}
	}
	var secrets []string
	if c != nil {
		secrets = []string{c.files.secretKey, c.files.sessionToken}
	}
	outcome := func(v sinks.Verdict, status int, text string) sinks.Outcome {
		return sinks.Outcome{Verdict: v, Status: status, Reason: sinks.CleanReason(text, secrets...)}
	}
	if _, ok := errors.AsType[*setup.ConfigError](err); ok {
		return outcome(sinks.Hold, 0, err.Error())
	}
	if send, ok := errors.AsType[*smithyhttp.RequestSendError](err); ok {
		err = send.Err
		if u, ok := errors.AsType[*url.Error](err); ok {
			err = u.Err // omit the URL, which differs for each object
		}
		return outcome(sinks.Retry, 0, err.Error())
	}
	resp, ok := errors.AsType[*smithyhttp.ResponseError](err)
	if !ok || resp.Response == nil || resp.Response.Response == nil {
		if _, ok := errors.AsType[*smithy.OperationError](err); ok {
			return outcome(sinks.Hold, 0, err.Error()) // the SDK could not build a request from the options
		}
		return outcome(sinks.Retry, 0, err.Error())
	}
	status, header := resp.HTTPStatusCode(), resp.Response.Header
	apiErr, ok := errors.AsType[smithy.APIError](err)
	if !ok {
		return outcome(verdictOf("", status), status, strconv.Itoa(status)+": "+resp.Err.Error())
	}
	text := strconv.Itoa(status) + " " + apiErr.ErrorCode() + ": " + apiErr.ErrorMessage()
	if region := header.Get(s3client.RegionHeader); c != nil && region != "" && region != c.region {
		text = strconv.Itoa(status) + " " + apiErr.ErrorCode() + ": the bucket is in the region " + region +
			", not in " + c.region
	}
	verdict := verdictOf(apiErr.ErrorCode(), status)
	o := outcome(verdict, status, text)
	if verdict == sinks.Retry {
		o.RetryAfter = retryAfter(header)
		o.Throttled = isThrottling(apiErr.ErrorCode())
	}
	return o
}

// retryAfter parses a Retry-After header in whole seconds. It returns 0 if the header is missing or
// has another form. The drain caps the value.
func retryAfter(h http.Header) time.Duration {
	seconds, err := strconv.ParseUint(h.Get("Retry-After"), 10, 31)
	if err != nil {
		return 0
	}
	return time.Duration(seconds) * time.Second
}

// isThrottling reports whether an error code asks the client to slow down.
func isThrottling(code string) bool {
	switch code {
	case "SlowDown", "SlowDownRead", "SlowDownWrite", "ServiceUnavailable", "Busy", "Throttling",
		"ThrottlingException", "TooManyRequests",
		"RequestLimitExceeded", "BandwidthLimitExceeded":
		return true
	}
	return false
}

// verdictOf implements the table in the package comment.
func verdictOf(code string, status int) sinks.Verdict {
	switch code {
	case "EntityTooLarge", "MaxMessageLengthExceeded":
		return sinks.Split
	case "RequestTimeout", "InternalError", "OperationAborted", "ConditionalRequestConflict",
		// corrupted in transit
		"BadDigest", "InvalidDigest", "IncompleteBody", "XAmzContentSHA256Mismatch", "XAmzContentChecksumMismatch",
		"NoSuchUpload", "InvalidPart", "InvalidPartOrder": // the next attempt starts a new upload
		return sinks.Retry
	}
	switch {
	case isThrottling(code):
		return sinks.Retry
	case status == http.StatusRequestEntityTooLarge:
		return sinks.Split
	case status == http.StatusRequestTimeout, status == http.StatusConflict,
		status == http.StatusMisdirectedRequest, status == http.StatusLocked,
		status == http.StatusTooEarly, status == http.StatusTooManyRequests:
		return sinks.Retry
	case status == http.StatusNotImplemented:
		return sinks.Hold // the server does not support one of the options
	case status >= http.StatusInternalServerError, status < http.StatusMultipleChoices: // a 2xx can carry an error
		return sinks.Retry
	}
	return sinks.Hold
}
