package opening

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/format/otlp"
	"github.com/weir-agent/weir/internal/format/storedhttp"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

// picky takes up to four records in a call, and none beside a bad one.
type picky struct {
	sinks.Discard
	oneByOne  bool
	allowance int
	stored    map[record.Coordinate]int
}

func (p *picky) Deliver(_ context.Context, b sinks.Batch) []sinks.Outcome {
	isBad := func(r record.Record) bool { return bytes.Contains(r.Payload, []byte("bad")) }
	switch {
	case p.oneByOne:
	case len(b.Records) > 4:
		return sinks.Same(len(b.Records), sinks.Outcome{Verdict: sinks.Split})
	case slices.ContainsFunc(b.Records, isBad):
		return sinks.Same(len(b.Records), sinks.Outcome{Verdict: sinks.Reject})
	}
	out := sinks.Same(len(b.Records), leftForLater)
	for i, r := range b.Records {
		switch {
		case p.allowance == 0:
			out[i] = sinks.Outcome{Verdict: sinks.Retry}
			return out
		case isBad(r):
			out[i] = sinks.Outcome{Verdict: sinks.Reject}
			return out
		}
		p.allowance--
		p.stored[r.Coordinate]++
		out[i] = sinks.Outcome{Verdict: sinks.Delivered}
	}
	return out
}

func exportOf(index uint64, texts string) record.Record {
	var entries []string
	for text := range strings.FieldsSeq(texts) {
		entries = append(entries, fmt.Sprintf(`{"body":{"stringValue":%q}}`, text))
	}
	payload, _ := storedhttp.Encode(&storedhttp.Request{
		Method: "POST", Target: "/v1/logs", Header: http.Header{"Content-Type": {otlp.TypeJSON}},
		Body: fmt.Appendf(nil, `{"resourceLogs":[{"scopeLogs":[{"logRecords":[%s]}]}]}`, strings.Join(entries, ",")),
	})
	return record.Record{Payload: payload, Coordinate: record.Coordinate{Segment: "s", Index: index, ID: record.ID{byte(index)}}}
}

func TestEachGoodItemArrivesOnce(t *testing.T) {
	ten := strings.Repeat("same ", 10)
	for _, oneByOne := range []bool{false, true} {
		to := &picky{oneByOne: oneByOne, stored: map[record.Coordinate]int{}}
		s := NewTable(0, []Route{{Source: "otlp", Form: Request}}).Wrap(to)
		b := sinks.Batch{Records: []record.Record{exportOf(1, "bad "+ten+"bad "+ten)}}
		for _, allowance := range []int{3, 9, 100} {
			to.allowance = allowance
			o := s.Deliver(t.Context(), b)[0]
			isDone := allowance == 100
			if o.Isolated != isDone || (o.Verdict == sinks.Retry) == isDone {
				t.Errorf("with %d items stored: %+v", len(to.stored), o)
			}
		}
		b.Records = []record.Record{exportOf(2, ten), exportOf(3, ""), exportOf(4, ten), exportOf(5, "a")}
		to.allowance = 15
		for i, o := range s.Deliver(t.Context(), b) {
			if (o.Verdict == sinks.Delivered) != (i < 2) {
				t.Errorf("request %d: %+v", i, o)
			}
		}
		ids := map[record.ID]bool{}
		for at, copies := range to.stored {
			ids[at.ID] = true
			if copies != 1 {
				t.Errorf("%v is stored %d times", at, copies)
			}
		}
		if len(ids) != 35 {
			t.Errorf("%d items are stored, want 35", len(ids))
		}
	}
}

func TestAnItemsIDFollowsFromItsPosition(t *testing.T) {
	to := &picky{allowance: 2, stored: map[record.Coordinate]int{}}
	s := NewTable(0, []Route{{Source: "otlp", Form: Request}}).Wrap(to)
	s.Deliver(t.Context(), sinks.Batch{Records: []record.Record{exportOf(7, "a b")}})
	want := record.Coordinate{Segment: "s+items", Index: 7_000_002}
	want.ID = record.ComputeID(want.Segment, want.Index, []byte(`{"signal":"logs","message":"b","scope":{},"resource":{}}`))
	if to.stored[want] != 1 {
		t.Errorf("got %v, want %v", to.stored, want)
	}
}

func TestLineTextIsExact(t *testing.T) {
	r := record.Record{Payload: []byte(`{"file":"/a","line":"\ufffd","line_base64":"/w==","pod":"p"}`)}
	err := NewTable(0, []Route{{Source: "file", Form: LineText}}).Opener().Restore(&r)
	if err != nil || string(r.Payload) != "\xff" || r.ID != record.ComputeID("", 0, r.Payload) || r.Details == nil {
		t.Errorf("%+v, %v", r, err)
	}
}
