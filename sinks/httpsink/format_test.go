package httpsink

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"

	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/sinktest"
	"github.com/weir-agent/weir/wab/record"
)

func wantHeader(t *testing.T, r request, name, want string) {
	t.Helper()
	if got := strings.Join(r.header.Values(name), "|"); got != want {
		t.Errorf("%s = %q, want %q", name, got, want)
	}
}

func wantSized(t *testing.T, r request) {
	t.Helper()
	if r.length != int64(len(r.body)) || len(r.encodings) != 0 {
		t.Errorf("Content-Length = %d, Transfer-Encoding = %v, want %d bytes and none", r.length, r.encodings,
			len(r.body))
	}
}

func TestRawSendsOneRequestPerRecord(t *testing.T) {
	t.Parallel()
	e := newEndpoint(t, nil)
	s := sinktest.Open(t, New, Options{
		URL:     e.URL + "/in?x=1",
		Headers: map[string]string{"x-team": "a b", "Host": "other.example"},
	})
	b := sinktest.BatchOf("one", "two\n\x00", strings.Repeat("large", 1<<18))
	wantOutcomes(t, s.Deliver(t.Context(), b), "delivered, delivered, delivered")
	got := e.all()
	if len(got) != len(b.Records) {
		t.Fatalf("%d requests, want %d", len(got), len(b.Records))
	}
	for _, r := range got {
		i := slices.IndexFunc(b.Records, func(want record.Record) bool { return bytes.Equal(want.Payload, r.body) })
		if i < 0 {
			t.Fatalf("a body of %d bytes matches no record", len(r.body))
		}
		if r.method != "POST" || r.path != "/in?x=1" || r.host != "other.example" {
			t.Errorf("request = %s %s, host %s", r.method, r.path, r.host)
		}
		wantSized(t, r)
		wantHeader(t, r, "Content-Type", "application/octet-stream")
		wantHeader(t, r, "Idempotency-Key", b.Records[i].ID.String())
		wantHeader(t, r, "Weir-Segment", b.Records[i].Segment)
		wantHeader(t, r, "Weir-Index", string('1'+byte(i)))
		wantHeader(t, r, "X-Team", "a b")
		wantHeader(t, r, "Weir-Record-Count", "")
	}
}

func TestRawLimitsConcurrency(t *testing.T) {
	t.Parallel()
	const limit = 3
	inside := make(chan struct{}, limit)
	e := newEndpoint(t, func(_ int, w http.ResponseWriter, _ *request) {
		select {
		case inside <- struct{}{}:
		default:
			w.WriteHeader(http.StatusBadRequest)
			return
		}
		<-inside
	})
	s := sinktest.Open(t, New, Options{URL: e.URL, Concurrency: limit})
	done := make(chan string)
	for range 4 {
		go func() { done <- formatOutcomes(s.Deliver(t.Context(), sinktest.BatchOf("a", "b", "c", "d", "e", "f"))) }()
	}
	for range 4 {
		if got := <-done; got != "delivered, delivered, delivered, delivered, delivered, delivered" {
			t.Errorf("outcomes = %s", got)
		}
	}
}

func TestRawStopsAtAnyFailure(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		status   int
		want     string
		requests int
	}{
		{429, "delivered, retry 429, retry 429, retry 429", 2},
		{503, "delivered, retry 503, retry 503, retry 503", 2},
		{401, "delivered, hold 401, hold 401, hold 401", 2},
		{302, "delivered, hold 302, hold 302, hold 302", 2},
		{500, "delivered, retry 500, retry 500, retry 500", 2},
		{400, "delivered, reject 400, retry 400, retry 400", 2},
		{413, "delivered, split 413, retry 413, retry 413", 2},
	} {
		e := newEndpoint(t, func(n int, w http.ResponseWriter, _ *request) {
			if n == 1 {
				w.Header().Set("Retry-After", "7")
				w.WriteHeader(tc.status)
			}
		})
		s := sinktest.Open(t, New, Options{URL: e.URL, Concurrency: 1})
		out := s.Deliver(t.Context(), sinktest.BatchOf("a", "b", "c", "d"))
		wantOutcomes(t, out, tc.want)
		if got := len(e.all()); got != tc.requests {
			t.Errorf("status %d: %d requests, want %d", tc.status, got, tc.requests)
		}
		if out[3].Verdict != sinks.Delivered && (out[3].RetryAfter != out[1].RetryAfter ||
			!strings.HasPrefix(out[3].Reason, "not sent: ")) {
			t.Errorf("status %d: a record that was not sent has %+v", tc.status, out[3])
		}
	}
}

func TestNDJSONSendsOneBatch(t *testing.T) {
	t.Parallel()
	e := newEndpoint(t, nil)
	s := sinktest.Open(t, New, Options{URL: e.URL + "/{id}", Format: FormatNDJSON, Method: "PUT"})
	b := sinktest.BatchOf(`{"a":1}`, "anything", " ")
	wantOutcomes(t, s.Deliver(t.Context(), b), "delivered, delivered, delivered")
	got := e.all()
	if len(got) != 1 {
		t.Fatalf("%d requests, want 1", len(got))
	}
	if want := "{\"a\":1}\nanything\n \n"; string(got[0].body) != want || got[0].method != "PUT" {
		t.Errorf("%s %q, want PUT %q", got[0].method, got[0].body, want)
	}
	wantSized(t, got[0])
	wantHeader(t, got[0], "Content-Type", "application/x-ndjson")
	wantHeader(t, got[0], "Idempotency-Key", b.Key.String())
	wantHeader(t, got[0], "Weir-Record-Count", "3")
	wantHeader(t, got[0], "Weir-Segment", "")
}

func TestNDJSONRejectsLineBreaks(t *testing.T) {
	t.Parallel()
	e := newEndpoint(t, nil)
	s := sinktest.Open(t, New, Options{URL: e.URL, Format: FormatNDJSON})
	b := sinktest.BatchOf("one", "t\nwo", "three", "four\r")
	wantOutcomes(t, s.Deliver(t.Context(), b), "delivered, reject isolated, delivered, reject isolated")
	wantOutcomes(t, s.Deliver(t.Context(), sinktest.BatchOf("\n", "\r")), "reject isolated, reject isolated")
	got := e.all()
	if len(got) != 1 || string(got[0].body) != "one\nthree\n" {
		t.Fatalf("requests = %+v, want one with two lines", got)
	}
	wantHeader(t, got[0], "Weir-Record-Count", "2")
	rest := []record.Record{b.Records[0], b.Records[2]}
	wantHeader(t, got[0], "Idempotency-Key", record.BatchKey(rest).String())
}

func TestJSONSendsOneDocument(t *testing.T) {
	t.Parallel()
	e := newEndpoint(t, nil)
	s := sinktest.Open(t, New, Options{URL: e.URL, Format: FormatJSON, ContentType: "application/vnd.x+json"})
	b := sinktest.BatchOf("one", "\x00\xff\n")
	b.Records[1].Segment = "shard_01/\"odd\\"
	wantOutcomes(t, s.Deliver(t.Context(), b), "delivered, delivered")
	got := e.all()
	if len(got) != 1 {
		t.Fatalf("%d requests, want 1", len(got))
	}
	var doc struct {
		Records []struct {
			ID      record.ID
			Segment string
			Index   uint64
			Payload []byte
		}
	}
	if err := json.Unmarshal(got[0].body, &doc); err != nil {
		t.Fatal(err)
	}
	if len(doc.Records) != 2 {
		t.Fatalf("%d records, want 2", len(doc.Records))
	}
	for i, r := range doc.Records {
		want := b.Records[i]
		if r.ID != want.ID || r.Segment != want.Segment || r.Index != want.Index ||
			!bytes.Equal(r.Payload, want.Payload) {
			t.Errorf("record %d = %+v, want %+v", i, r, want)
		}
	}
	wantSized(t, got[0])
	wantHeader(t, got[0], "Content-Type", "application/vnd.x+json")
	wantHeader(t, got[0], "Idempotency-Key", b.Key.String())
	wantHeader(t, got[0], "Weir-Record-Count", "2")
}

func TestCompression(t *testing.T) {
	t.Parallel()
	for compression, open := range map[string]func(io.Reader) (io.Reader, error){
		CompressionGzip: func(r io.Reader) (io.Reader, error) { return gzip.NewReader(r) },
		CompressionZstd: func(r io.Reader) (io.Reader,
			error,
		) {
			return zstd.NewReader(r, zstd.WithDecoderConcurrency(1))
		},
	} {
		for _, format := range []string{FormatRaw, FormatNDJSON, FormatJSON} {
			e := newEndpoint(t, nil)
			s := sinktest.Open(t, New, Options{URL: e.URL, Format: format, Compression: compression})
			payload := strings.Repeat("compress me ", 1000)
			b := sinktest.BatchOf(payload)
			for range 2 {
				wantOutcomes(t, s.Deliver(t.Context(), b), "delivered")
			}
			got := e.all()
			if len(got) != 2 || !bytes.Equal(got[0].body, got[1].body) {
				t.Fatalf("%s %s: the second attempt sent different bytes", format, compression)
			}
			wantSized(t, got[0])
			wantHeader(t, got[0], "Content-Encoding", compression)
			r, err := open(bytes.NewReader(got[0].body))
			if err != nil {
				t.Fatal(err)
			}
			plain, err := io.ReadAll(r)
			if err != nil {
				t.Fatal(err)
			}
			want := map[string]string{
				FormatRaw:    payload,
				FormatNDJSON: payload + "\n",
				FormatJSON:   jsonOf(b.Records),
			}[format]
			if string(plain) != want || len(got[0].body) >= len(want) {
				t.Errorf("%s %s: %d bytes decompress to %d, want %d", format, compression, len(got[0].body), len(plain),
					len(want))
			}
		}
	}
}

// After a failure the rest is not sent. No record is marked Isolated, because the endpoint may be
// rejecting everything.
func TestRawStopsAfterAFailure(t *testing.T) {
	t.Parallel()
	e := newEndpoint(t, func(n int, w http.ResponseWriter, _ *request) {
		if n >= 2 { // accept the first two
			w.WriteHeader(http.StatusUnprocessableEntity)
		}
	})
	s := sinktest.Open(t, New, Options{URL: e.URL, Concurrency: 1})
	out := s.Deliver(t.Context(), sinktest.Batch("refused", 100))
	if got := len(e.all()); got != 3 {
		t.Errorf("%d requests, want 3", got)
	}
	for i, o := range out {
		want := sinks.Outcome{Verdict: sinks.Retry, Status: 422, Unsent: true, Reason: "not sent: HTTP 422:"}
		switch {
		case i < 2:
			want = sinks.Outcome{Verdict: sinks.Delivered, Status: 200}
		case i == 2:
			want = sinks.Outcome{Verdict: sinks.Reject, Status: 422, Reason: "HTTP 422:"}
		}
		if o != want {
			t.Errorf("record %d: %+v, want %+v", i, o, want)
		}
	}
}

func jsonOf(records []record.Record) string {
	doc, _ := appendJSON(nil, records, make([]sinks.Outcome, len(records)))
	return string(doc)
}

func TestTemplateRendersBody(t *testing.T) {
	t.Parallel()
	e := newEndpoint(t, nil)
	s := sinktest.Open(t, New, Options{
		URL: e.URL, Format: FormatTemplate, Prefix: `{"streams":[{"values":[`, Separator: ",", Suffix: `]}]}`,
		Record: `["{{.Appended.UnixNano}}",{{json .JSON.text}},"{{.Index}}"]`,
	})
	b := sinktest.BatchOf(`{"text":"a \"quoted\" <word>"}`, `{"other":1}`, `no JSON`,
		`{"text":{"n":12345678901234567890}}`)
	wantOutcomes(t, s.Deliver(t.Context(), b), "delivered, reject isolated, reject isolated, delivered")
	at := func(i int) string { return strconv.FormatInt(b.Records[i].Appended.UnixNano(), 10) }
	want := `{"streams":[{"values":[["` + at(0) + `","a \"quoted\" <word>","1"],["` + at(3) +
		`",{"n":12345678901234567890},"4"]]}]}`
	got := e.all()
	if len(got) != 1 || string(got[0].body) != want {
		t.Fatalf("got %d requests, the first with %s, want %s", len(got), got[0].body, want)
	}
	wantHeader(t, got[0], "Content-Type", "application/json")
	wantHeader(t, got[0], "Weir-Record-Count", "2")
	wantHeader(t, got[0], "Idempotency-Key", record.BatchKey([]record.Record{b.Records[0], b.Records[3]}).String())
}

func TestTemplateWithoutAUsableRecordSendsNothing(t *testing.T) {
	t.Parallel()
	e := newEndpoint(t, nil)
	s := sinktest.Open(t, New, Options{URL: e.URL, Format: FormatTemplate, Record: `{{json .Payload}}`})
	out := s.Deliver(t.Context(), sinktest.BatchOf("\xff"))
	wantOutcomes(t, out, "reject isolated")
	if !strings.Contains(out[0].Reason, "not UTF-8") || len(e.all()) != 0 {
		t.Errorf("got %q and %d requests, want a reason with UTF-8 and none", out[0].Reason, len(e.all()))
	}
}

func TestInvalidTemplatesAreRejected(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"":                      "is required",
		"{{.Payload":            "unclosed action",
		"{{.Text}}":             "can't evaluate field Text",
		"{{lower .Payload}}":    `function "lower" not defined`,
		"{{.JSON.deep.field}}":  "",
		"{{unix .Appended}} ok": "",
	} {
		err := Options{URL: "http://x", Format: FormatTemplate, Record: text}.Check()
		if want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

// Some endpoints return 200 and silently drop invalid JSON.
func TestRecordsThatAreNotJSONAreNotSent(t *testing.T) {
	t.Parallel()
	for _, format := range []string{FormatRaw, FormatNDJSON, FormatJSON, FormatTemplate} {
		e := newEndpoint(t, nil)
		o := Options{URL: e.URL, Format: format, Payload: PayloadJSON}
		if format == FormatTemplate {
			o.Record = "{{.Payload}}"
		}
		s := sinktest.Open(t, New, o)
		out := s.Deliver(t.Context(), sinktest.BatchOf(`{"a":1}`, `{"a":}`, `2`))
		wantOutcomes(t, out, "delivered, reject isolated, delivered")
		if want := "invalid character '}' looking for beginning of value at byte 6"; !strings.Contains(out[1].Reason,
			want) {
			t.Errorf("%s: got %q, want %q", format, out[1].Reason, want)
		}
		for _, r := range e.all() {
			if strings.Contains(string(r.body), `{"a":}`) {
				t.Errorf("%s: %s was sent", format, r.body)
			}
		}
	}
}
