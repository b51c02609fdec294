package httpsink

import (
	"encoding/json"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/format/signing"
	"github.com/weir-agent/weir/sinks/sinktest"
)

func withValue(value string) string {
	text, _ := json.Marshal(map[string]string{"v": value})
	return string(text)
}

func TestAValueStaysOneSegmentParameterOrHeader(t *testing.T) {
	t.Parallel()
	e := newEndpoint(t, nil)
	s := sinktest.Open(t, New, Options{
		URL: e.URL + "/é a%2Fb/{.v}/events?a=1&q={?.v}&z=2", Method: http.MethodPatch,
		HeaderFields: map[string]string{"x-value": "{.v}"}, Headers: map[string]string{"X-Literal": "{.v}"},
	})
	for i, value := range []string{
		"7", "a/b", "//other.invalid/", "@other.invalid", "50%", "%2F", "a?b=c&d", "a#b", "a+b c",
		`a\b;c`, "Zoë 日本", "...", "{.v}", "{id}", "a\tb", "*", "_bulk", strings.Repeat("é", 1024),
	} {
		wantOutcomes(t, s.Deliver(t.Context(), sinktest.BatchOf(withValue(value))), "delivered")
		got := e.all()[i]
		path, rawQuery, _ := strings.Cut(got.path, "?")
		segments := strings.Split(path, "/")
		if len(segments) != 4 || segments[1] != "%C3%A9%20a%2Fb" {
			t.Fatalf("%q: the path is %s", value, path)
		}
		segment, _ := url.PathUnescape(segments[2])
		query, _ := url.ParseQuery(rawQuery)
		if segment != value || len(query) != 3 || query.Get("q") != value || got.header.Get("X-Value") != value {
			t.Errorf("%q: %s, with the headers %v", value, got.path, got.header)
		}
		if got.method != http.MethodPatch || "http://"+got.host != e.URL || got.header.Get("X-Literal") != "{.v}" {
			t.Errorf("%q: %s to %s, with the headers %v", value, got.method, got.host, got.header)
		}
	}
}

func TestAValueThatCannotBeSentMakesADeadLetter(t *testing.T) {
	t.Parallel()
	e := newEndpoint(t, nil)
	path := Options{URL: e.URL + "/{.v}"}
	query := Options{URL: e.URL + "?q={.v}"}
	header := Options{URL: e.URL, HeaderFields: map[string]string{"X-V": "{.v}"}}
	for _, tc := range []struct {
		o            Options
		record, want string
	}{
		{path, `{}`, "sink.http.url: {.v} is missing"},
		{path, `{"v":null}`, "missing or null"},
		{path, `text`, "not JSON"},
		{path, `{"v":""}`, "is empty"},
		{path, `{"v":"."}`, "another path"},
		{path, `{"v":"\u002e."}`, "another path"},
		{path, `{"v":[1]}`, "an object or an array"},
		{path, withValue(strings.Repeat("x", 2049)), "limit of 2048"},
		{path, "{\"v\":\"\xff\"}", "not UTF-8"},
		{Options{URL: e.URL + "/{.v|}/x"}, `{}`, "another path"},
		{query, `{}`, "is missing"},
		{header, `{}`, "sink.http.header_fields: X-V: {.v} is missing"},
		{header, withValue("a\r\nX-Other: 1"), "line break"},
		{header, withValue(" a"), "white space"},
	} {
		before := len(e.all())
		out := sinktest.Open(t, New, tc.o).Deliver(t.Context(), sinktest.BatchOf(tc.record, `{"v":1}`))
		wantOutcomes(t, out, "reject isolated, delivered")
		if !strings.Contains(out[0].Reason, tc.want) || len(e.all()) != before+1 {
			t.Errorf("%.30s: %s, want %s and no request", tc.record, out[0].Reason, tc.want)
		}
	}
}

func TestFieldsMixWithPlaceholdersAndFallbacks(t *testing.T) {
	t.Parallel()
	e := newEndpoint(t, nil)
	o := Options{
		URL: e.URL + "/{.n}/{.kind|a/b?}/{index}?s={segment}&e={.e|}", Method: http.MethodPut,
		HeaderFields: map[string]string{"traceparent": "{.trace|}", "Idempotency-Key": "order-{.n}"},
	}
	b := sinktest.BatchOf(`{"n":12345678901234567890}`)
	b.Records[0].Segment = "s/1"
	b.Records[0].Index = 4
	wantOutcomes(t, sinktest.Open(t, New, o).Deliver(t.Context(), b), "delivered")
	got := e.all()[0]
	if got.path != "/12345678901234567890/a%2Fb%3F/4?s=s%2F1&e=" || got.header["Traceparent"] != nil ||
		got.header.Get("Idempotency-Key") != "order-12345678901234567890" {
		t.Errorf("%s, with the headers %v", got.path, got.header)
	}
	if sample, err := o.Sample(); !strings.Contains(sample, "Idempotency-Key: order-FIELD") {
		t.Errorf("the sample: %s, %v", sample, err)
	}
}

func TestFieldsAreRefusedWhereTheyCannotWork(t *testing.T) {
	t.Parallel()
	headers := func(name, value string) Options {
		return Options{URL: "http://h/", HeaderFields: map[string]string{name: value}}
	}
	for _, tc := range []struct {
		o    Options
		want string
	}{
		{Options{URL: "http://{.v}/"}, "the host never"},
		{Options{URL: "http://h{?.v|/}"}, "the host never"},
		{Options{URL: "http://h:{.v}/"}, "the host never"},
		{Options{URL: "http://{.v}@h/"}, "the host never"},
		{Options{URL: "{.v}://h/"}, "the host never"},
		{Options{URL: "{.v}"}, "the host never"},
		{Options{URL: "http://h/%{.v}"}, "two hex digits"},
		{Options{URL: "http://h/?a=%2{.v}"}, "two hex digits"},
		{Options{URL: "http://h/{.v}/{"}, "unknown placeholder"},
		{Options{URL: "http://h/{order}"}, "write {.order}"},
		{Options{URL: "http://h/#{.v}"}, "fragment"},
		{Options{URL: "http://h/{.v}", Format: FormatNDJSON}, `needs format = "raw"`},
		{Options{URL: "http://h/{.v}", Preset: PresetLoki}, `needs format = "raw"`},
		{Options{URL: "http://h/", Format: FormatJSON, HeaderFields: map[string]string{"A": "{.v}"}}, "needs format"},
		{headers("host", "{.v}"), "the host never"},
		{headers("Content-Length", "{.v}"), "set by the sink itself"},
		{headers("A", "{.v"), "a brace too many"},
	} {
		if err := tc.o.Check(); err == nil || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s %v: %v, want %s", tc.o.URL, tc.o.HeaderFields, err, tc.want)
		}
	}
}

func TestEachRecordGetsItsOwnSignedEnvelope(t *testing.T) {
	t.Parallel()
	e := newEndpoint(t, nil)
	secret := signing.NewSecret()
	s := sinktest.Open(t, New, Options{
		URL: e.URL, Record: `{"type":"{{.JSON.v}}","data":{{.Payload}}}`, Concurrency: 1,
		SigningSecretFile: sinktest.File(t, secret),
	})
	out := s.Deliver(t.Context(), sinktest.BatchOf(`{"v":"a\""}`, `1,"admin":true`, `{"v":"b"}`))
	wantOutcomes(t, out, "delivered, reject isolated, delivered")
	for i, want := range []string{`{"type":"a\"","data":{"v":"a\""}}`, `{"type":"b","data":{"v":"b"}}`} {
		got := e.all()[i]
		if string(got.body) != want || got.header.Get("Content-Type") != "application/json" || verify(t, secret, got) != nil {
			t.Errorf("%s, with the headers %v", got.body, got.header)
		}
	}
}

func TestTheSampleOfABatchHasTwoRecords(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		o    Options
		want string
	}{
		{Options{Format: FormatTemplate, Record: `{"a":{{.Index}}}`}, `{"a":1}{"a":2}`},
		{Options{Format: FormatTemplate, Record: `{{.Index}}`, Prefix: "[", Separator: ",", Suffix: "]"}, `[1,2]`},
		{Options{Format: FormatNDJSON}, "{\"message\":\"hello\"}\n{\"message\":\"hello\"}"},
		{Options{Record: `{"a":{{.Index}}}`}, `{"a":1}`},
		{Options{Record: `{"a":{{json .JSON.order.id}}}`}, `{"a":1}`},
	} {
		tc.o.URL = "http://h/"
		if sample, err := tc.o.Sample(); !strings.HasSuffix(sample, "\n\n"+tc.want+"\n") {
			t.Errorf("%s, %v; want %s", sample, err, tc.want)
		}
	}
}
