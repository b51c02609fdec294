package opening

import (
	"bytes"
	"compress/gzip"
	"context"
	"fmt"
	"net/http"
	"slices"
	"testing"

	"github.com/weir-agent/weir/internal/format/storedhttp"
	"github.com/weir-agent/weir/internal/format/uplink"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

type recorder struct {
	sinks.Discard
	able sinks.Abilities
	got  []string
	t    *testing.T
}

func (r *recorder) Abilities() sinks.Abilities { return r.able }

func (r *recorder) Deliver(ctx context.Context, b sinks.Batch) []sinks.Outcome {
	for _, one := range b.Records {
		text := string(one.Payload)
		if one.Request != nil {
			text = one.Request.Target + " " + text
		}
		r.got = append(r.got, text)
	}
	if b.Key != record.BatchKey(b.Records) {
		r.t.Error("the key is not that of the records")
	}
	return r.Discard.Deliver(ctx, b)
}

func TestARecordIsWhatItsRouteSays(t *testing.T) {
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	w.Write([]byte("body"))
	w.Close()
	encoded, _ := storedhttp.Encode(&storedhttp.Request{
		Method: "POST", Target: "/in", Header: http.Header{"Content-Encoding": {"gzip"}}, Body: packed.Bytes(),
	})
	request, replayed := string(encoded), "/in "+packed.String()
	envelope := func(kind record.Kind) string {
		head := &uplink.Head{Segment: "s", Origin: record.Origin{Kind: kind}}
		return string(new(uplink.Envelopes).Append(nil, &uplink.Record{Head: head, Index: 1}))
	}
	for name, c := range map[string]struct {
		route  Route
		stored string
		want   [3]string // at a plain sink, one that takes requests, and one that forwards
	}{
		"a request":              {Route{"in", Request}, request, [3]string{"body", replayed, request}},
		"a request of 1.1.0":     {Route{"in", Unstated}, request, [3]string{"body", replayed, request}},
		"a line of 1.1.0":        {Route{"in", Unstated}, "line", [3]string{"line", "line", "line"}},
		"a body that looks so":   {Route{"in", Payload}, request, [3]string{request, request, request}},
		"a push that looks so":   {Route{"socket", Payload}, request, [3]string{request, replayed, request}},
		"a forwarded request":    {Route{"hub", Forwarded}, envelope(record.KindRequest) + request, [3]string{"body", replayed, request}},
		"a forwarded look-alike": {Route{"hub", Forwarded}, envelope(record.KindPayload) + request, [3]string{request, request, request}},
	} {
		for i, able := range []sinks.Abilities{{}, {TakesRequests: true}, {Forwards: true}} {
			sink := &recorder{able: able, t: t}
			records := []record.Record{{Payload: []byte(c.stored)}}
			NewTable(1, []Route{c.route}).Wrap(sink).Deliver(t.Context(), sinks.Batch{Records: records, Key: record.BatchKey(records)})
			if !slices.Equal(sink.got, c.want[i:i+1]) || string(records[0].Payload) != c.stored {
				t.Errorf("%s, sink %d: got %q", name, i, sink.got)
			}
		}
	}
}

func TestARecordThatCannotBeOpenedIsRejectedAlone(t *testing.T) {
	table := NewTable(1, []Route{{"socket", Payload}, {"hub", Forwarded}})
	records := []record.Record{{Payload: []byte("a")}, {Source: 1, Payload: []byte("\x02later")}, {Payload: []byte("b")}}
	for keepOrder, want := range map[bool]string{false: "[a b] delivered reject delivered", true: "[a] delivered reject retry"} {
		sink := &recorder{t: t}
		out := table.Wrap(sink).Deliver(t.Context(), sinks.Batch{Records: records, KeepOrder: keepOrder})
		if got := fmt.Sprint(sink.got, out[0].Verdict, out[1].Verdict, out[2].Verdict); got != want || !out[1].Isolated {
			t.Errorf("keep order %v: %s", keepOrder, got)
		}
	}
}
