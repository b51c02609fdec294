package httpsink

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/format/positions"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/sinktest"
	"github.com/weir-agent/weir/wab/record"
)

// scattered returns a batch of every step-th record of a log. Each payload is the record's position.
func scattered(count, step int) (b sinks.Batch) {
	for i := range count {
		var r record.Record
		r.Segment, r.Index = fmt.Sprint("shard_00/seg_", i/700), uint64(100_000+i*step)
		r.Payload = fmt.Appendf(nil, "%s#%d", r.Segment, r.Index)
		r.ID = record.ComputeID(r.Segment, r.Index, r.Payload)
		b.Records = append(b.Records, r)
	}
	b.Key = record.BatchKey(b.Records)
	return b
}

func TestEachRequestNamesItsRecordsInAShortHeader(t *testing.T) {
	for _, o := range []Options{
		{Format: FormatNDJSON},
		{Format: FormatTemplate, Record: "{{.Payload}}\n", ContentType: "text/plain"},
	} {
		for step, requests := range map[int]int{1: 1, 2: 4} {
			e := newEndpoint(t, nil)
			o.URL = e.URL
			sinktest.Open(t, New, o).Deliver(t.Context(), scattered(1000, step))
			arrived := map[string]bool{}
			for _, r := range e.all() {
				header, lines := r.header.Get(positions.Header), strings.Fields(string(r.body))
				all, err := positions.Parse(header, len(lines))
				if err != nil || len(header) > maxPositionsBytes {
					t.Fatalf("%s: a header of %d bytes: %v", o.Format, len(header), err)
				}
				for i, p := range all {
					if lines[i] != fmt.Sprintf("%s#%d", p.Segment, p.Index) {
						t.Fatalf("%s: %s is named %v", o.Format, lines[i], p)
					}
					arrived[lines[i]] = true
				}
			}
			if len(arrived) != 1000 || len(e.all()) != requests {
				t.Errorf("%s, step %d: %d records in %d requests", o.Format, step, len(arrived), len(e.all()))
			}
		}
	}
}

func TestARejectedRecordHasNoPosition(t *testing.T) {
	e := newEndpoint(t, nil)
	b := scattered(4, 1)
	b.Records[1].Payload = []byte("two\nlines")
	sinktest.Open(t, New, Options{URL: e.URL, Format: FormatNDJSON}).Deliver(t.Context(), b)
	wantHeader(t, e.all()[0], "Weir-Positions", "shard_00/seg_0=100000,100002-100003")
}

func TestAScatteredBatchStopsAtItsFirstFailure(t *testing.T) {
	e := newEndpoint(t, func(n int, w http.ResponseWriter, _ *request) {
		if n == 1 {
			w.WriteHeader(http.StatusInternalServerError)
		}
	})
	out := sinktest.Open(t, New, Options{URL: e.URL, Format: FormatNDJSON}).Deliver(t.Context(), scattered(1000, 2))
	wantOutcomes(t, []sinks.Outcome{out[249], out[250], out[499], out[500], out[999]},
		"delivered, retry 500, retry 500, retry, retry")
}
