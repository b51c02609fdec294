package httpsink

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// A rolling restart behind a proxy does not fail the attempt, and each retry is identical to the
// original request.
func TestRetriesWithinAnAttempt(t *testing.T) {
	testtier.Extended(t)
	t.Parallel()
	abort := func(http.ResponseWriter) { panic(http.ErrAbortHandler) }
	status := func(code int, header ...string) func(http.ResponseWriter) {
		return func(w http.ResponseWriter) {
			for _, h := range header {
				name, value, _ := strings.Cut(h, ": ")
				w.Header().Set(name, value)
			}
			w.WriteHeader(code)
		}
	}
	for name, tc := range map[string]struct {
		responses []func(http.ResponseWriter) // then 200
		want      string
		requests  int
	}{
		"502 once":             {[]func(http.ResponseWriter){status(502)}, "delivered", 2},
		"502 twice":            {[]func(http.ResponseWriter){status(502), status(502)}, "delivered", 3},
		"502 three times":      {[]func(http.ResponseWriter){status(502), status(502), status(502)}, "retry 502", 3},
		"503 once":             {[]func(http.ResponseWriter){status(503)}, "delivered", 2},
		"503 twice":            {[]func(http.ResponseWriter){status(503), status(503)}, "retry 503", 2},
		"503 with Retry-After": {[]func(http.ResponseWriter){status(503, "Retry-After: 1")}, "retry 503", 1},
		"connection closes":    {[]func(http.ResponseWriter){abort, abort}, "delivered", 3},
		"429":                  {[]func(http.ResponseWriter){status(429)}, "retry 429", 1},
		"500":                  {[]func(http.ResponseWriter){status(500)}, "retry 500", 1},
	} {
		for _, format := range []string{FormatRaw, FormatNDJSON} {
			t.Run(name+"/"+format, func(t *testing.T) {
				e := newEndpoint(t, func(n int, w http.ResponseWriter, _ *request) {
					if n < len(tc.responses) {
						tc.responses[n](w)
					}
				})
				s := sinktest.Open(t, New, Options{URL: e.URL, Format: format})
				wantOutcomes(t, s.Deliver(t.Context(), sinktest.BatchOf("a")), tc.want)
				all := e.all()
				if len(all) != tc.requests {
					t.Errorf("%d requests, want %d", len(all), tc.requests)
				}
				for _, r := range all {
					if r.header.Get("Idempotency-Key") != all[0].header.Get("Idempotency-Key") ||
						string(r.body) != string(all[0].body) {
						t.Errorf("a retry differs from the original: %+v, first %+v", r, all[0])
					}
				}
			})
		}
	}
}

// Records that were never sent are marked Unsent, so the failure does not count against them.
func TestUnsentRecordsAreMarked(t *testing.T) {
	t.Parallel()
	e := newEndpoint(t, func(_ int, w http.ResponseWriter, _ *request) { panic(http.ErrAbortHandler) })
	s := sinktest.Open(t, New, Options{URL: e.URL})
	if out := s.Deliver(t.Context(), sinktest.BatchOf("a")); out[0].Verdict != sinks.Retry || out[0].Unsent {
		t.Errorf("a connection that broke after the request: %+v, want it sent", out[0])
	}
	// The port of a client always refuses. A closed listener may live on in a parallel test's fork, or lose its port.
	client, err := net.Dial("tcp", e.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	s = sinktest.Open(t, New, Options{URL: "http://" + client.LocalAddr().String()})
	if out := s.Deliver(t.Context(), sinktest.BatchOf("a")); out[0].Verdict != sinks.Retry || !out[0].Unsent {
		t.Errorf("connection refused: %+v, want it unsent", out[0])
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if out := s.Deliver(ctx, sinktest.BatchOf("a")); out[0].Verdict != sinks.Retry {
		t.Errorf("after cancellation: %+v", out[0])
	}
}

// A success that arrives before the whole request was sent does not count as delivery.
func TestEarlySuccessDoesNotCount(t *testing.T) {
	t.Parallel()
	for _, format := range []string{FormatRaw, FormatNDJSON} {
		url := serveRaw(t, func(p *peer) {
			if _, err := p.in.ReadString('\n'); err != nil { // read only the request line
				return
			}
			p.send("HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok")
			<-p.end
		})
		s := sinktest.Open(t, New, Options{URL: url, Format: format})
		out := s.Deliver(t.Context(), sinktest.BatchOf(strings.Repeat("x", 32<<20)))
		if out[0].Verdict != sinks.Retry || !strings.Contains(out[0].Reason, "before the whole request was sent") {
			t.Errorf("%s: %+v, want a retry because the response was premature", format, out[0])
		}
	}
}

// With expect_header or expect_body, only a matching response counts as delivery.
func TestExpectedResponse(t *testing.T) {
	t.Parallel()
	e := newEndpoint(t, func(_ int, w http.ResponseWriter, _ *request) {
		w.Header().Set("X-Store", "logs")
		_, _ = io.WriteString(w, `{"stored":true}`)
	})
	for _, tc := range []struct{ header, body, want string }{
		{"", "", "delivered"},
		{"X-Store", "", "delivered"},
		{"x-store: logs", "", "delivered"},
		{"X-Store: metrics", "", "hold 200"},
		{"X-Other", "", "hold 200"},
		{"", `"stored":true`, "delivered"},
		{"", "Please log in", "hold 200"},
		{"X-Store: logs", "stored", "delivered"},
		{"X-Store: logs", "nothing", "hold 200"},
	} {
		for _, format := range []string{FormatRaw, FormatJSON} {
			s := sinktest.Open(t, New, Options{
				URL: e.URL, Format: format, ExpectHeader: tc.header,
				ExpectBody: tc.body,
			})
			wantOutcomes(t, s.Deliver(t.Context(), sinktest.BatchOf("a")), tc.want)
		}
	}
}

// With PUT, each request must have its own URL.
func TestURLPlaceholders(t *testing.T) {
	t.Parallel()
	e := newEndpoint(t, nil)
	b := sinktest.Batch("place", 2)
	r := b.Records[1]
	for _, tc := range []struct{ format, path, want string }{
		{FormatRaw, "/a/{id}", "/a/" + r.ID.String()},
		{
			FormatRaw, "/{segment}/{index}?x=1",
			fmt.Sprintf("/%s/%d?x=1", strings.ReplaceAll(r.Segment, "/", "%2F"), r.Index),
		},
		{FormatNDJSON, "/a/{id}", "/a/" + b.Key.String()},
	} {
		s := sinktest.Open(t, New, Options{
			URL: e.URL + tc.path, Method: http.MethodPut, Format: tc.format,
			Concurrency: 1,
		})
		wantOutcomes(t, s.Deliver(t.Context(), b), "delivered, delivered")
		all := e.all()
		if got := all[len(all)-1].path; got != tc.want {
			t.Errorf("%s %s: the path is %s, want %s", tc.format, tc.path, got, tc.want)
		}
	}
	for url, want := range map[string]string{
		"http://h/":          "needs {id}",
		"http://h/{host}":    "needs {id}",
		"http://h/{index}":   "needs {id}",
		"http://h/{id}/{no}": "unknown placeholder",
		"http://{id}/x":      "host name",
	} {
		if err := (Options{URL: url, Method: http.MethodPut}).Check(); err == nil ||
			!strings.Contains(err.Error(), want) {
			t.Errorf("PUT to %s: %v, want %q in it", url, err, want)
		}
	}
}

// Each request carries its records' append time, so that an old backlog does not look new.
func TestRequestsCarryAppendTime(t *testing.T) {
	t.Parallel()
	e := newEndpoint(t, nil)
	b := sinktest.BatchOf("a")
	b.Records[0].Appended = time.Date(2026, 12, 1, 10, 11, 12, 130_000_000, time.FixedZone("", 3600))
	const want = "2026-12-01T09:11:12.13Z"
	for _, format := range []string{FormatRaw, FormatNDJSON, FormatJSON} {
		s := sinktest.Open(t, New, Options{URL: e.URL, Format: format})
		wantOutcomes(t, s.Deliver(t.Context(), b), "delivered")
		all := e.all()
		got := all[len(all)-1]
		if h := got.header.Get("Weir-Appended"); h != want {
			t.Errorf("%s: Weir-Appended is %q, want %s", format, h, want)
		}
		if format == FormatJSON && !strings.Contains(string(got.body), `"appended":"`+want+`"`) {
			t.Errorf("the document has no time: %s", got.body)
		}
	}
}

// A long batch does not starve the batches of other shards.
func TestBatchesShareSlots(t *testing.T) {
	testtier.Extended(t)
	t.Parallel()
	const long = 2000
	for _, concurrency := range []int{1, 4} {
		t.Run(fmt.Sprint(concurrency, " concurrent"), func(t *testing.T) {
			first := make(chan struct{})
			e := newEndpoint(t, func(n int, _ http.ResponseWriter, _ *request) {
				if n == 0 {
					close(first)
				}
			})
			s := sinktest.Open(t, New, Options{URL: e.URL, Format: FormatRaw, Concurrency: concurrency})
			done := make(chan struct{})
			go func() {
				defer close(done)
				s.Deliver(t.Context(), sinktest.BatchOf(slices.Repeat([]string{"long"}, long)...))
			}()
			<-first
			wantOutcomes(t, s.Deliver(t.Context(), sinktest.BatchOf("short")), "delivered")
			<-done
			all := e.all()
			at := slices.IndexFunc(all, func(r request) bool { return string(r.body) == "short" })
			if at > long-concurrency {
				t.Errorf("the second batch was sent after all %d records of the first", long)
			}
			if len(all) != long+1 {
				t.Errorf("%d requests arrived, want %d", len(all), long+1)
			}
		})
	}
}
