package httpsource

import (
	"net/http"
	"slices"
	"strings"

	"github.com/weir-agent/weir/internal/format/storedhttp"
)

// attemptHeaders may change when a client or a proxy retries a request. A header that is missing here costs a
// duplicate, but one that is wrongly here loses a request. Hence there is no X-Forwarded-*, for example: it would
// match X-Forwarded-User.
var attemptHeaders = strings.Fields(transportHeaders + proxyHeaders + tracingHeaders + retryHeaders)

const (
	transportHeaders = `
		Accept-Encoding Connection Content-Digest Content-Encoding Content-Length Content-Md5 Expect Http2-Settings
		Keep-Alive Priority Proxy-Connection Te Trailer Upgrade`
	proxyHeaders = `
		Forwarded Via X-Forwarded-For X-Forwarded-Host X-Forwarded-Port X-Forwarded-Proto X-Forwarded-Scheme
		X-Forwarded-Server X-Forwarded-Ssl X-Original-Forwarded-For X-Real-Ip X-Client-Ip True-Client-Ip Cdn-Loop
		X-Request-Start X-Queue-Start X-Varnish X-Timer X-Envoy-* Cf-Ray Cf-Connecting-Ip Cf-Ipcountry Cf-Visitor
		Fastly-Client-Ip Fastly-Ff Fly-Client-Ip Fly-Request-Id X-Amz-Cf-Id X-Azure-Ref X-Arr-Log-Id X-Vercel-Id
		X-Kong-Request-Id`
	tracingHeaders = `
		Traceparent *-Traceparent Tracestate Baggage B3 X-B3-* Trace-Id *-Trace-Id *-Traceid *-Span-Id Sentry-Trace
		X-Cloud-Trace-Context Grpc-Trace-Bin Ot-Tracer-* X-Ot-Span-Context X-Datadog-Parent-Id X-Datadog-Origin
		X-Datadog-Sampling-Priority X-Datadog-Tags Newrelic X-Newrelic-Transaction X-Dynatrace X-Instana-T
		X-Instana-S X-Instana-L X-Honeycomb-Trace Sw8 Sw8-* Request-Id X-Request-Id Client-Request-Id
		*-Client-Request-Id X-Amzn-Requestid Request-Context Correlation-Id X-Correlation-Id Correlation-Context`
	// Senders sign each attempt with the current time.
	retryHeaders = `
		X-Retry X-Retries Retry-Count Retry-Attempt *-Retry-Count *-Retry-Attempt *-Retry-Num *-Retry-Reason
		Attempt X-Attempt X-Attempt-Number *-Attempt-Count *-Delivery-Attempt Amz-Sdk-Request Amz-Sdk-Retry
		Amz-Sdk-Invocation-Id Grpc-Previous-Rpc-Attempts Grpc-Timeout Date X-Amz-Date X-Timestamp
		*-Request-Timestamp *-Signature-Timestamp Webhook-Timestamp *-Webhook-Timestamp Svix-Timestamp
		Signature Signature-Input *-Signature *-Signature-256`
)

// identifies reports whether a request is a different one without that header, or with another value in it.
func (s *Source) identifies(r *http.Request, header string) bool {
	isOnlyAMark := header == storedhttp.VerifiedID && r.Header.Get(header) == ""
	if isOnlyAMark || !s.mayIdentify(header) {
		return false
	}
	return s.alwaysIdentifies(header) || !describesRetry(header, r.Header[header])
}

// mayIdentify is identifies as far as the header's name shows. The keys that version 1.3.0 has stored cover exactly
// these headers.
func (s *Source) mayIdentify(header string) bool {
	if s.alwaysIdentifies(header) {
		return true
	}
	isOwnToken := header == "Authorization" && s.set.token().Set()
	return !isOwnToken && !matchesAny(attemptHeaders, header) && !matchesAny(s.set.IgnoreHeaders, header)
}

// alwaysIdentifies reports whether a header counts even if ignore_headers matches it. The keys that version 1.2.0
// has stored cover exactly these headers.
func (s *Source) alwaysIdentifies(header string) bool {
	// The credentials of a forwarded request often name the tenant.
	forwarded := s.set.Format == FormatRequest
	switch header {
	case "Idempotency-Key":
		return true
	case "Weir-Segment", "Weir-Index": // another weir forwards different records under their senders' keys
		return true
	case "Authorization":
		return forwarded && !s.set.token().Set()
	}
	if storedhttp.NamesTenant(header) || forwarded && storedhttp.NamesKey(header) {
		return true
	}
	return slices.ContainsFunc(s.set.TenantHeaders, func(name string) bool { return strings.EqualFold(name, header) })
}

// matchesAny ignores case. The first * in a pattern matches any text.
func matchesAny(patterns []string, header string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		prefix, suffix, hasWildcard := strings.Cut(pattern, "*")
		if !hasWildcard {
			return strings.EqualFold(pattern, header)
		}
		if len(header) < len(prefix)+len(suffix) {
			return false
		}
		start, end := header[:len(prefix)], header[len(header)-len(suffix):]
		return strings.EqualFold(start, prefix) && strings.EqualFold(end, suffix)
	})
}
