package httpsink

import (
	"net/http"
	"strconv"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// wantVerdict mirrors the table under "Responses" in docs/sinks/http.md: first the
// exceptions, then the default for each status class.
func wantVerdict(status int) sinks.Verdict {
	switch status {
	case 408, 409, 421, 423, 425, 429:
		return sinks.Retry
	case 401, 402, 403, 404, 405, 407, 410, 415:
		return sinks.Hold
	case 413:
		return sinks.Split
	}
	if status == 207 { // without a body, it proves nothing
		return sinks.Hold
	}
	if status > 208 && status < 300 && status != 226 { // not registered
		return sinks.Hold
	}
	return []sinks.Verdict{sinks.Delivered, sinks.Hold, sinks.Reject, sinks.Retry}[status/100-2]
}

func TestEveryStatus(t *testing.T) {
	testtier.Extended(t)
	t.Parallel()
	next := 200
	e := newEndpoint(t, func(_ int, w http.ResponseWriter, _ *request) {
		w.Header().Set("Location", "/elsewhere")
		w.WriteHeader(next)
	})
	for _, format := range []string{FormatRaw, FormatNDJSON, FormatJSON} {
		s := sinktest.Open(t, New, Options{URL: e.URL, Format: format})
		for status := 200; status <= 599; status++ {
			next = status
			out := s.Deliver(t.Context(), sinktest.BatchOf("a"))
			if len(out) != 1 || out[0].Verdict != wantVerdict(status) || out[0].Status != status {
				t.Errorf("%s, status %d: %+v, want %v", format, status, out, wantVerdict(status))
			}
			if out[0].Isolated { // there is no evidence that another record would be accepted
				t.Errorf("%s, status %d: the record is blamed", format, status)
			}
			if err := s.Reload(); err != nil { // It ends the hold after a 207.
				t.Fatal(err)
			}
		}
	}
	for _, r := range e.all() {
		if r.path != "/" || r.method != "POST" {
			t.Fatalf("a redirect was followed: %s %s", r.method, r.path)
		}
	}
}

func TestABatchIsNotIsolated(t *testing.T) {
	t.Parallel()
	e := newEndpoint(t, func(_ int, w http.ResponseWriter, _ *request) { http.Error(w, "bad", http.StatusBadRequest) })
	s := sinktest.Open(t, New, Options{URL: e.URL, Format: FormatNDJSON})
	wantOutcomes(t, s.Deliver(t.Context(), sinktest.BatchOf("a", "b")), "reject 400, reject 400")
	wantOutcomes(t, s.Deliver(t.Context(), sinktest.BatchOf("a", "\n")), "reject 400, reject isolated")
}

func TestStatusOverride(t *testing.T) {
	t.Parallel()
	next := 0
	e := newEndpoint(t, func(_ int, w http.ResponseWriter, _ *request) { w.WriteHeader(next) })
	s := sinktest.Open(t, New, Options{URL: e.URL, Status: map[string]string{
		"409": "delivered", "4xx": "retry", "404": "reject", "202": "retry", "500": "hold", "422": "split",
	}})
	for status, want := range map[int]string{
		409: "delivered", 404: "reject 404", 400: "retry 400", 413: "retry 413", 202: "retry 202", 200: "delivered",
		500: "hold 500", 502: "retry 502", 422: "split 422", 301: "hold 301",
	} {
		next = status
		wantOutcomes(t, s.Deliver(t.Context(), sinktest.BatchOf("a")), want)
	}
}

// A redirect is never followed, so a 200 from its target cannot count as delivery.
func TestRedirectIsHeld(t *testing.T) {
	t.Parallel()
	target := newEndpoint(t, nil)
	for _, status := range []int{301, 302, 303, 307, 308} {
		e := newEndpoint(t, func(_ int, w http.ResponseWriter, _ *request) {
			w.Header().Set("Location", target.URL)
			w.WriteHeader(status)
		})
		s := sinktest.Open(t, New, Options{URL: e.URL})
		wantOutcomes(t, s.Deliver(t.Context(), sinktest.BatchOf("a")), "hold "+strconv.Itoa(status))
	}
	if n := len(target.all()); n != 0 {
		t.Errorf("%d redirects were followed", n)
	}
}

func TestRetryAfterReachesTheOutcome(t *testing.T) {
	t.Parallel()
	e := newEndpoint(t, func(_ int, w http.ResponseWriter, _ *request) {
		w.Header().Set("Retry-After", "3600")
		w.WriteHeader(http.StatusServiceUnavailable)
	})
	for _, format := range []string{FormatRaw, FormatNDJSON} {
		s := sinktest.Open(t, New, Options{URL: e.URL, Format: format, RetryAfterMax: time.Minute})
		if o := s.Deliver(t.Context(), sinktest.BatchOf("a"))[0]; o.RetryAfter != time.Minute {
			t.Errorf("%s: %+v, want a wait of 1 minute", format, o)
		}
	}
}
