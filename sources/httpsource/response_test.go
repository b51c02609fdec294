package httpsource

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zlib"
	"github.com/klauspost/compress/zstd"

	"github.com/weir-agent/weir/internal/format/storedhttp"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/sources"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// shard is a log that remembers what was appended.
type shard struct {
	sources.Log
	mu      sync.Mutex
	records []string
}

func (s *shard) Append(d record.Durability, payloads ...[]byte) (wab.Ticket, error) {
	s.remember(payloads)
	return s.Log.Append(d, payloads...)
}

func (s *shard) AppendNumbered(
	n wab.Numbering, from record.Source, d record.Durability, payloads ...[]byte,
) (wab.Receipt, error) {
	s.remember(payloads)
	return s.Log.AppendNumbered(n, from, d, payloads...)
}

func (s *shard) remember(payloads [][]byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range payloads {
		s.records = append(s.records, string(p))
	}
}

func (s *shard) take() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := s.records
	s.records = nil
	return all
}

// rig is a running source with a client.
type rig struct {
	t   *testing.T
	src *Source
	log *shard
	url string
	*http.Client
}

func start(t *testing.T, o Options) *rig {
	t.Helper()
	if o.Listen == "" {
		o.Listen = "127.0.0.1:0"
	}
	return startWith(t, func(log sources.Log) (*Source, error) { return New(o, log) })
}

func startWith(t *testing.T, open func(sources.Log) (*Source, error)) *rig {
	t.Helper()
	log, err := wab.Open("", wab.Options{FS: vfstest.NewDisk(), SegmentBytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { log.Close() }) // the disk is in memory
	e := &rig{t: t, log: &shard{Log: log.Writable()[0]}}
	if e.src, err = open(e.log); err != nil {
		t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- e.src.Run(t.Context()) }()
	t.Cleanup(func() {
		if err := <-ended; err != nil {
			t.Errorf("Run: %v", err)
		}
	})
	e.Client, e.url = dial(t, e.src)
	return e
}

// response is a fully read HTTP response.
type response struct {
	status int
	header http.Header
	body   string
}

func (e *rig) do(method, target, body string, header ...string) response {
	e.t.Helper()
	r, err := http.NewRequestWithContext(e.t.Context(), method, e.url+target, strings.NewReader(body))
	if err != nil {
		e.t.Fatal(err)
	}
	for i := 0; i < len(header); i += 2 {
		if header[i] == "Host" {
			r.Host = header[i+1]
			continue
		}
		r.Header.Add(header[i], header[i+1])
	}
	resp, err := e.Do(r)
	if err != nil {
		e.t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		e.t.Fatal(err)
	}
	return response{resp.StatusCode, resp.Header, string(text)}
}

func gzipped(t *testing.T, text string) string {
	var b bytes.Buffer
	w := gzip.NewWriter(&b)
	if _, err := io.WriteString(w, text); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

func deflated(t *testing.T, text string) string {
	var b bytes.Buffer
	w := zlib.NewWriter(&b)
	if _, err := io.WriteString(w, text); err != nil {
		t.Fatal(err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

func zstandard(t *testing.T, text string) string {
	w, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1))
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close() // only frees memory
	return string(w.EncodeAll([]byte(text), nil))
}

// Checks the table in docs/sources/http.md, "Successful responses".
func TestProtocolResponses(t *testing.T) {
	e := start(t, Options{})
	const jsonType, protobuf = "application/json", "application/x-protobuf"
	for _, tc := range []struct {
		target, sentType string
		status           int
		contentType      string
		body             string
	}{
		{"/v1/logs", jsonType, 200, jsonType, "{}"},
		{"/v1/traces", protobuf, 200, protobuf, ""},
		{"/otlp/v1/metrics", protobuf, 200, protobuf, ""},
		{"/services/collector/event", jsonType, 200, jsonType, `{"text":"Success","code":0}`},
		{"/services/collector/raw?sourcetype=a", "", 200, jsonType, `{"text":"Success","code":0}`},
		{"/services/collector?channel=1", jsonType, 200, jsonType, `{"text":"Success","code":0,"ackId":1}`},
		{"/loki/api/v1/push", protobuf, 204, "", ""},
		{"/logs/_doc", jsonType, 201, jsonType, `{"_index":"logs","result":"created"}`},
		{"/logs/_create/7", jsonType, 201, jsonType, `{"_index":"logs","_id":"7","result":"created"}`},
		{"/logs/_update/_count", jsonType, 200, jsonType, `{"_index":"logs","_id":"_count","result":"updated"}`},
		{"/write?db=a", "", 204, "", ""},
		{"/api/v2/write?bucket=a", "", 204, "", ""},
		{"/api/v3/write_lp?db=a", "", 204, "", ""},
		{"/api/v1/series", jsonType, 200, "", ""},
		{"/?query=INSERT+INTO+t+FORMAT+CSV", "", 200, "", ""},
		{"/hooks/query", jsonType, 200, "", ""},
		{"/hooks/payment?id=7", jsonType, 200, "", ""},
	} {
		got := e.do("POST", tc.target, "x", "Content-Type", tc.sentType)
		if got.status != tc.status || got.header.Get("Content-Type") != tc.contentType || got.body != tc.body {
			t.Errorf("%s: %d %q %q, want %d %q %q", tc.target, got.status, got.header.Get("Content-Type"), got.body,
				tc.status, tc.contentType, tc.body)
		}
		if n := len(e.log.take()); n != 1 {
			t.Errorf("%s: %d records are stored, want 1", tc.target, n)
		}
	}
	for target, want := range map[string]string{
		"/": `"number":"8.0.0"`, "/_cluster/health": "green", "/services/collector/health/1.0": "healthy",
		"/ready": "ready",
	} {
		if got := e.do("GET", target, ""); got.status != 200 || !strings.Contains(got.body, want) {
			t.Errorf("GET %s: %d %q", target, got.status, got.body)
		}
	}
	if got := e.do("POST", "/services/collector/ack?channel=1",
		`{"acks":[1,2]}`); got.body != `{"acks":{"1":true,"2":true}}` {
		t.Errorf("Splunk acks: %q", got.body)
	}
	if n := len(e.log.take()); n != 0 {
		t.Errorf("%d probes were stored", n)
	}
}

func TestBulkRequestsGetAnItemForEachAction(t *testing.T) {
	e := start(t, Options{})
	const bulk = `{"index":{"_id":"1"}}
{"n":1}
{"create":{"_index":"other"}}

{"n":2}
{"delete":{"_id":"1"}}
{"update":{"_id":"2"}}
{"doc":{"n":3}}`
	const want = `{"took":0,"errors":false,"items":[` +
		`{"index":{"_index":"logs","_id":"1","status":201,"result":"created"}},` +
		`{"create":{"_index":"other","status":201,"result":"created"}},` +
		`{"delete":{"_index":"logs","_id":"1","status":200,"result":"deleted"}},` +
		`{"update":{"_index":"logs","_id":"2","status":200,"result":"updated"}}]}`
	good := strings.Replace(bulk, "\n\n", "\n", 1)
	for encoding, body := range map[string]string{
		"": good, "gzip": gzipped(t, good), "deflate": deflated(t, good), "zstd": zstandard(t, good),
	} {
		got := e.do("POST", "/logs/_bulk", body, "Content-Encoding", encoding)
		if got.status != 200 || got.body != want || got.header.Get("X-Elastic-Product") != "Elasticsearch" {
			t.Errorf("%q: %d %v\n%s\nwant\n%s", encoding, got.status, got.header, got.body, want)
		}
		stored := e.log.take()
		if len(stored) != 1 {
			t.Fatalf("%q: %d records", encoding, len(stored))
		}
		if r, err := storedhttp.Decode([]byte(stored[0])); err != nil || string(r.Body) != body {
			t.Errorf("%q: the body was changed: %v", encoding, err)
		}
	}
	for name, bad := range map[string]string{
		"no document":       `{"index":{}}`,
		"an empty document": bulk,
		"no action":         "{\"n\":1}\n{}\n",
		"two actions":       `{"index":{},"create":{}}` + "\n{}\n",
		"no JSON":           "hello\nhello\n",
	} {
		if got := e.do("POST", "/_bulk", bad); got.status != 400 {
			t.Errorf("%s: %d %s, want 400", name, got.status, got.body)
		}
	}
	if got := e.do("POST", "/_bulk", good, "Content-Encoding", "gzip"); got.status != 400 {
		t.Errorf("not gzip: %d %s", got.status, got.body)
	}
	if n := len(e.log.take()); n != 0 {
		t.Errorf("%d wrong requests are stored", n)
	}
}

func TestPlainBodiesBecomeRecords(t *testing.T) {
	const text = "one\r\n\ntwo\nthree"
	for _, tc := range []struct {
		format, target, body string
		want                 []string
	}{
		{FormatRecord, "/", text, []string{text}},
		{FormatRecord, "/v1/logs", "", nil},
		{FormatLines, "/", text, []string{"one", "two", "three"}},
		{FormatLines, "/", "\n\n", nil},
		{
			FormatLines, "/_bulk", "{\"index\":{}}\n{\"n\":1}\n \n{\"create\":{}}\n{\"n\":2}\n",
			[]string{`{"n":1}`, `{"n":2}`},
		},
	} {
		e := start(t, Options{Format: tc.format})
		for encoding, body := range map[string]string{
			"": tc.body, "gzip": gzipped(t, tc.body), "deflate": deflated(t, tc.body), "zstd": zstandard(t, tc.body),
		} {
			if got := e.do("POST", tc.target, body, "Content-Encoding", encoding); got.status != 200 {
				t.Errorf("%s %s %q: %d %s", tc.format, tc.target, encoding, got.status, got.body)
			}
			if got := e.log.take(); !slices.Equal(got, tc.want) {
				t.Errorf("%s %s %q: stored %q, want %q", tc.format, tc.target, encoding, got, tc.want)
			}
		}
		if got := e.do("POST", tc.target, "x", "Content-Encoding", "br"); got.status != 415 && tc.target != "/_bulk" {
			t.Errorf("%s, an unknown compression: %d", tc.format, got.status)
		}
	}
}

func TestStoredRequestFields(t *testing.T) {
	sent := []string{
		"Content-Type", "a/b", "X-Scope-OrgID", "tenant", "Authorization", "Bearer secret", "Cookie", "a=b",
		"Connection", "X-Hop", "X-Hop", "1", "Te", "trailers", "Proxy-Authorization", "x", "Weir-Index", "1",
		"User-Agent", "test", "Idempotency-Key", "mine",
	}
	for _, tc := range []struct {
		headers []string
		want    string
	}{
		{nil, `{"Content-Type":["a/b"],"Idempotency-Key":["mine"],"User-Agent":["test"],"X-Scope-Orgid":["tenant"]}`},
		{[]string{"authorization", "x-hop"}, `{"Authorization":["Bearer secret"],"Content-Type":["a/b"]}`},
	} {
		e := start(t, Options{Headers: tc.headers})
		if got := e.do("PUT", "/a%2Fb/c?d=e&f", "body", sent...); got.status != 200 {
			t.Fatalf("%d %s", got.status, got.body)
		}
		r, err := storedhttp.Decode([]byte(e.log.take()[0]))
		if err != nil {
			t.Fatal(err)
		}
		header, err := json.Marshal(r.Header)
		if err != nil {
			t.Fatal(err)
		}
		if string(header) != tc.want {
			t.Errorf("headers %q: stored %s, want %s", tc.headers, header, tc.want)
		}
		if r.Method != "PUT" || r.Target != "/a%2Fb/c?d=e&f" || string(r.Body) != "body" {
			t.Errorf("stored %s %s %q", r.Method, r.Target, r.Body)
		}
	}
}
