package httpsink

import (
	"net/http"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/format/storedhttp"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// stored returns a batch of stored requests, each with these header fields.
func stored(t *testing.T, target string, header http.Header, bodies ...string) sinks.Batch {
	t.Helper()
	var records []string
	for _, body := range bodies {
		r, err := storedhttp.Encode(&storedhttp.Request{
			Method: "PUT", Target: target, Header: header, Body: []byte(body),
		})
		if err != nil {
			t.Fatal(err)
		}
		records = append(records, string(r))
	}
	return sinktest.BatchOf(records...)
}

func TestStoredRequestsAreReplayedUnchanged(t *testing.T) {
	t.Parallel()
	e := newEndpoint(t, nil)
	for _, tc := range []struct{ url, target, want string }{
		{"", "/v1/logs", "/v1/logs"},
		{"", "/", "/"},
		{"/", "/a%2Fb/?c=%20&d", "/a%2Fb/?c=%20&d"},
		{"/in%2Fner/", "//other.example/a", "/in%2Fner//other.example/a"},
		{"/in?key=1", "/", "/in?key=1"},
		{"/in?key=1", "/a?b=2", "/in/a?key=1&b=2"},
	} {
		s := sinktest.Open(t, New, Options{URL: e.URL + tc.url, Format: FormatRequest})
		wantOutcomes(t, s.Deliver(t.Context(), stored(t, tc.target, nil, "x")), "delivered")
		all := e.all()
		if got := all[len(all)-1]; got.method != "PUT" || got.path != tc.want || string(got.body) != "x" {
			t.Errorf("%s below %s: %s %s %q, want %s", tc.target, tc.url, got.method, got.path, got.body, tc.want)
		}
	}
}

func TestStoredRequestsWithoutABody(t *testing.T) {
	t.Parallel()
	e := newEndpoint(t, nil)
	s := sinktest.Open(t, New, Options{URL: e.URL, Format: FormatRequest})
	wantOutcomes(t, s.Deliver(t.Context(), stored(t, "/", nil, "")), "delivered")
	if got := e.all()[0]; got.length != 0 || len(got.encodings) > 0 {
		t.Errorf("length %d, %v", got.length, got.encodings)
	}
}

func TestHeadersOfStoredRequests(t *testing.T) {
	t.Parallel()
	e := newEndpoint(t, nil)
	s := sinktest.Open(t, New, Options{
		URL: e.URL, Format: FormatRequest, Username: "weir", Headers: map[string]string{"x-tenant": "ours"},
	})
	b := stored(t, "/", http.Header{
		"Content-Type": {"a/b"}, "Content-Encoding": {"br"}, "X-Many": {"1", "2"}, "X-Tenant": {"theirs"},
		"Authorization": {"Bearer theirs"}, "User-Agent": {"test"},
	}, "x")
	wantOutcomes(t, s.Deliver(t.Context(), b), "delivered")
	wantOutcomes(t, s.Deliver(t.Context(), stored(t, "/", http.Header{"Idempotency-Key": {"theirs"}}, "x")),
		"delivered")
	first, second := e.all()[0], e.all()[1]
	for name, want := range map[string]string{
		"Content-Type": "a/b", "Content-Encoding": "br", "X-Many": "1,2", "X-Tenant": "ours", "User-Agent": "test",
		"Authorization": "Basic d2Vpcjo=", "Idempotency-Key": b.Records[0].ID.String(), "Weir-Index": "1",
		"Weir-Record-Id": b.Records[0].ID.String(),
	} {
		if got := strings.Join(first.header[name], ","); got != want {
			t.Errorf("%s: %q, want %q", name, got, want)
		}
	}
	if got := second.header; got.Get("Idempotency-Key") != "theirs" || got["Content-Type"] != nil ||
		got.Get("User-Agent") != "weir" {
		t.Errorf("a request with a key and without a type: %v", got)
	}
}

// After a failure, later requests are not sent. The reason names the path, but not the query.
func TestStoredRequestsKeepTheirOrder(t *testing.T) {
	t.Parallel()
	status := map[string]int{"b": 500, "c": 400}
	e := newEndpoint(t, func(_ int, w http.ResponseWriter, r *request) {
		if code := status[string(r.body)]; code != 0 {
			w.WriteHeader(code)
		}
	})
	s := sinktest.Open(t, New, Options{URL: e.URL, Format: FormatRequest})
	if !s.Abilities().InOrder {
		t.Error("the drain may send several batches at once")
	}
	wantOutcomes(t, s.Deliver(t.Context(), stored(t, "/", nil, "a", "b", "c", "d")),
		"delivered, retry 500, retry 500, retry 500")
	delete(status, "b")
	out := s.Deliver(t.Context(), stored(t, "/logs?key=secret", nil, "b", "c", "d"))
	wantOutcomes(t, out, "delivered, reject 400, retry 400")
	if want := "PUT /logs: HTTP 400:"; out[1].Reason != want {
		t.Errorf("the reason is %q, want %q", out[1].Reason, want)
	}
	var got []string
	for _, r := range e.all() {
		got = append(got, string(r.body))
	}
	if strings.Join(got, "") != "abbc" {
		t.Errorf("the endpoint got %q", got)
	}
}

func TestMalformedStoredRequestIsRejected(t *testing.T) {
	t.Parallel()
	e := newEndpoint(t, nil)
	s := sinktest.Open(t, New, Options{URL: e.URL, Format: FormatRequest})
	good := stored(t, "/", nil, "x")
	cut := good.Records[0].Payload
	wantOutcomes(t, s.Deliver(t.Context(), sinktest.BatchOf(string(cut[:len(cut)-1]))), "reject isolated")
	if n := len(e.all()); n != 0 {
		t.Errorf("%d requests", n)
	}
}

// A 200 from _bulk does not mean that the items succeeded.
func TestBulkResponsesToStoredRequests(t *testing.T) {
	t.Parallel()
	const fine, conflict, mapping, busy, missing = `{"index":{"status":201}}`, `{"create":{"status":409}}`,
		`{"index":{"status":400,"error":{"type":"mapper"}}}`, `{"index":{"status":429}}`, `{"index":{"status":404}}`
	for _, tc := range []struct{ response, want string }{
		{`{"errors":false,"items":[` + fine + `]}`, "delivered"},
		{`{"errors":false}`, "delivered"},
		{`{"errors":true,"items":[` + fine + `,` + conflict + `]}`, "delivered"},
		{`{"errors":true,"items":[` + fine + `,` + mapping + `]}`, "reject 400 isolated"},
		{`{"errors":true,"items":[` + mapping + `]}`, "reject 400"},
		{`{"errors":true,"items":[` + mapping + `,` + busy + `]}`, "retry 429"},
		{`{"errors":true,"items":[` + missing + `]}`, "hold 404"},
		{`{"errors":true,"items":[` + missing + `,` + fine + `]}`, "reject 404 isolated"},
		{`stored`, "delivered"}, // not Elasticsearch, so the status decides
	} {
		e := newEndpoint(t, func(_ int, w http.ResponseWriter, _ *request) { _, _ = w.Write([]byte(tc.response)) })
		s := sinktest.Open(t, New, Options{URL: e.URL, Format: FormatRequest})
		out := s.Deliver(t.Context(), stored(t, "/logs/_bulk?filter_path=none", nil, "x"))
		if formatOutcomes(out) != tc.want {
			t.Errorf("%s: %+v, want %s", tc.response, out, tc.want)
		}
		if got := e.all()[0].path; got != "/logs/_bulk?filter_path=errors%2Citems.%2A.status%2Citems.%2A.error"+
			"%2Citems.%2A.failure_store" {
			t.Errorf("asked for %s", got)
		}
	}
}

// Elasticsearch returns 409 if the document already exists.
func TestDuplicateCreateIsDelivered(t *testing.T) {
	t.Parallel()
	e := newEndpoint(t, func(_ int, w http.ResponseWriter, _ *request) { w.WriteHeader(http.StatusConflict) })
	s := sinktest.Open(t, New, Options{URL: e.URL, Format: FormatRequest})
	wantOutcomes(t, s.Deliver(t.Context(), stored(t, "/logs/_create/7", nil, "{}")), "delivered")
	wantOutcomes(t, s.Deliver(t.Context(), stored(t, "/logs/_doc/7", nil, "{}")), "retry 409")
}

// An OTLP 200 may report that some of the data was discarded.
func TestOTLPPartialSuccess(t *testing.T) {
	t.Parallel()
	const protobuf, rejected = "application/x-protobuf", "delivered without 3"
	for _, tc := range []struct{ target, contentType, response, want string }{
		{"/v1/logs", "application/json", `{}`, "delivered"},
		{"/v1/logs", "application/json", `{"partialSuccess":{}}`, "delivered"},
		{
			"/v1/logs", "application/json; charset=utf-8", `{"partialSuccess":{"errorMessage":"a warning"}}`,
			"delivered",
		},
		{
			"/v1/logs", "application/json", `{"partialSuccess":{"rejectedLogRecords":"3","errorMessage":"too old"}}`,
			rejected,
		},
		{"/in/v1/traces", "application/json", `{"partialSuccess":{"rejectedSpans":3}}`, rejected},
		{"/v1/metrics", protobuf, "", "delivered"},
		{"/v1/metrics", protobuf, "\x0a\x00", "delivered"},
		{"/v1/metrics", protobuf, "\x0a\x03\x12\x01a", "delivered"},
		{"/v1/metrics", protobuf, "\x0a\x05\x08\x03\x12\x01a", rejected},
		{"/v1/metrics", protobuf, "\x0a\x7f", "delivered"}, // malformed
		{"/other", protobuf, "\x0a\x05\x08\x03\x12\x01a", "delivered"},
	} {
		e := newEndpoint(t, func(_ int, w http.ResponseWriter, _ *request) {
			w.Header().Set("Content-Type", tc.contentType)
			_, _ = w.Write([]byte(tc.response))
		})
		s := sinktest.Open(t, New, Options{URL: e.URL, Format: FormatRequest})
		out := s.Deliver(t.Context(), stored(t, tc.target, nil, "x"))
		if formatOutcomes(out) != tc.want {
			t.Errorf("%s, %s %q: %+v, want %s", tc.target, tc.contentType, tc.response, out, tc.want)
		}
	}
}

func TestAFailureNamesThePathThatWasSent(t *testing.T) {
	const token = "Zx81kQ0vTn5LwP3aYc7RmB2d"
	e := newEndpoint(t, func(_ int, w http.ResponseWriter, _ *request) { w.WriteHeader(http.StatusNotFound) })
	for _, tc := range []struct{ base, target, want string }{
		{"", "/github?key=" + token, "PUT /github: "},
		{"/hooks/github", "/hooks/github", "PUT /hooks/github/hooks/github: "},
		{"/hooks/github?key=" + token, "/", "PUT /hooks/github: "},
		{"/" + token + "/in/", "/github", "/in/github: "},
	} {
		s := sinktest.Open(t, New, Options{URL: e.URL + tc.base, Format: FormatRequest})
		got := s.Deliver(t.Context(), stored(t, tc.target, nil, "x"))[0].Reason
		if !strings.Contains(got, tc.want) || strings.Contains(got, token) {
			t.Errorf("%+v: %s", tc, got)
		}
	}
}
