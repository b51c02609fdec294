package httpclient

import (
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/weir-agent/weir/sinks"
)

// Verdict maps an HTTP status to a verdict.
func (t StatusTable) Verdict(status int) sinks.Verdict {
	if v, ok := t[status]; ok {
		return v
	}
	switch status {
	case http.StatusRequestTimeout, http.StatusConflict, http.StatusMisdirectedRequest, http.StatusLocked,
		http.StatusTooEarly, http.StatusTooManyRequests:
		return sinks.Retry
	case http.StatusUnauthorized, http.StatusPaymentRequired, http.StatusForbidden, http.StatusNotFound,
		http.StatusMethodNotAllowed, http.StatusProxyAuthRequired, http.StatusGone, http.StatusUnsupportedMediaType:
		return sinks.Hold
	case http.StatusRequestEntityTooLarge:
		return sinks.Split
	}
	switch status / 100 {
	case 2:
		if http.StatusText(status) == "" { // such as Loki's 260 for a tenant whose records it drops
			return sinks.Hold
		}
		return sinks.Delivered
	case 3:
		return sinks.Hold
	case 4:
		return sinks.Reject
	}
	return sinks.Retry // 5xx and nonstandard codes
}

// retryAfter parses the first Retry-After header in h (RFC 9110, section 10.2.3). The result is at
// most limit, and 0 if the header is missing or invalid.
func retryAfter(h http.Header, now time.Time, limit time.Duration) time.Duration {
	text := strings.TrimSpace(h.Get("Retry-After"))
	if text == "" {
		return 0
	}
	if strings.Trim(text, "0123456789") == "" {
		seconds, err := strconv.ParseInt(text, 10, 64)
		if err != nil || seconds > int64(limit/time.Second) { // the only possible error is overflow
			return limit
		}
		return time.Duration(seconds) * time.Second
	}
	at, err := http.ParseTime(text)
	if err != nil {
		return 0
	}
	return min(max(at.Sub(now), 0), limit)
}

// StatusTable holds the configured overrides of the default verdict for a status.
type StatusTable map[int]sinks.Verdict
