package otlp

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/weir-agent/weir/internal/format/storedhttp"
)

// examples has a request and its items for each signal. Ids follow from the items' bytes, which must not change.
var examples = [][]string{
	{
		`{"resourceLogs":[{"resource":{"attributes":[{"key":"service.name","value":{"stringValue":"shop"}}]},
		"scopeLogs":[{"scope":{"name":"cart"},"logRecords":[
		{"timeUnixNano":"1790000000000000001","severityNumber":9,"body":{"stringValue":"cut \ud83d"}}],"logRecords":[
		{"observedTimeUnixNano":"1790000000000000000","body":{"arrayValue":{"values":[{"intValue":"-9007199254740993"},
		null,{"boolValue":false},{"bytesValue":"/w=="},{"kvlistValue":{"values":[{"key":"a"},{"key":"a"}]}}]}}}]}]}]}`,
		`{"signal":"logs","time":"2026-09-21T14:13:20.000000001Z","severity_number":9,"message":"cut ` + "\ufffd" +
			`","scope":{"name":"cart"},"resource":{"service.name":"shop"}}`,
		`{"signal":"logs","time":"2026-09-21T14:13:20Z","body":[-9007199254740993,null,false,"/w==",{"a":null}],` +
			`"scope":{"name":"cart"},"resource":{"service.name":"shop"}}`,
	},
	{
		`{"resourceMetrics":[{"scopeMetrics":[{"metrics":[
		{"name":"a","sum":{"aggregationTemporality":2,"dataPoints":[{"asInt":"0"},{"asDouble":"NaN"}]}},{"name":"empty"},
		{"name":"b","histogram":{"dataPoints":[{"bucketCounts":["1","0"],"explicitBounds":[0.5]}]}},
		{"name":"c","exponentialHistogram":{"dataPoints":[{"scale":-2,"positive":{"bucketCounts":["300"]}}]}}]}]}]}`,
		`{"signal":"metrics","name":"a","type":"sum","aggregation_temporality":"cumulative","value":0,"scope":{},"resource":{}}`,
		`{"signal":"metrics","name":"a","type":"sum","aggregation_temporality":"cumulative","value":"NaN","scope":{},"resource":{}}`,
		`{"signal":"metrics","name":"b","type":"histogram","bucket_counts":[1,0],"explicit_bounds":[0.5],"scope":{},"resource":{}}`,
		`{"signal":"metrics","name":"c","type":"exponential_histogram","scale":-2,"positive":{"bucket_counts":[300]},` +
			`"scope":{},"resource":{}}`,
	},
	{
		`{"resourceSpans":[{"scopeSpans":[{"spans":[{"spanId":"00112233445566ff","name":"pay","kind":2,"status":{"code":2},
		"startTimeUnixNano":"1790000000000000000","endTimeUnixNano":"1790000001000000000","events":[{"name":"e"}]}]}]}]}`,
		`{"signal":"traces","time":"2026-09-21T14:13:20Z","span_id":"00112233445566ff","name":"pay","kind":"server",` +
			`"end_time":"2026-09-21T14:13:21Z","events":[{"name":"e"}],"status":{"code":"error"},"scope":{},"resource":{}}`,
	},
}

func TestItems(t *testing.T) {
	for i, signal := range Signals() {
		request, err := signal.FromJSON([]byte(examples[i][0]))
		if err != nil {
			t.Fatal(err)
		}
		items, err := signal.Items(request, "", storedhttp.Unlimited)
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for item := range items {
			got = append(got, string(item))
		}
		if !slices.Equal(got, examples[i][1:]) {
			t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(examples[i][1:], "\n"))
		}
	}
}

func TestItemsThatWouldMultiplyAreRefused(t *testing.T) {
	logs := Signals()[0]
	request, _ := logs.FromJSON(fmt.Appendf(nil, `{"resourceLogs":[{"scopeLogs":[{"scope":{"name":%q},"logRecords":[%s{}]}]}]}`,
		strings.Repeat("x", 1<<19), strings.Repeat("{},", 1<<11)))
	if _, err := logs.Items(request, "", storedhttp.Unlimited); err == nil {
		t.Error("half a megabyte may become a gigabyte")
	}
}

func FuzzItemsAreJSON(f *testing.F) {
	for i, signal := range Signals() {
		request, _ := signal.FromJSON([]byte(examples[i][0]))
		f.Add(bytes.ReplaceAll(request, []byte("cart"), []byte("\xff\"\n\x00")))
	}
	f.Fuzz(func(t *testing.T, request []byte) {
		for _, signal := range Signals() {
			if signal.Check(request) != nil {
				continue
			}
			items, err := signal.Items(request, "a", storedhttp.Unlimited)
			if err != nil {
				continue
			}
			for item := range items {
				if !json.Valid(item) || !utf8.Valid(item) || bytes.ContainsAny(item, "\r\n") {
					t.Fatalf("%q", item)
				}
			}
		}
	})
}
