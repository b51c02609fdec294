package opening

import (
	"bytes"
	"compress/gzip"
	"context"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/format/field"
	"github.com/weir-agent/weir/internal/format/storedhttp"
	"github.com/weir-agent/weir/internal/format/uplink"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

// fieldSink keeps the value of a template for the last record.
type fieldSink struct {
	sinks.Discard
	template field.Template
	got      string
}

func (s *fieldSink) Deliver(ctx context.Context, b sinks.Batch) []sinks.Outcome {
	s.got = field.NewReader("", "").Open(&b.Records[0], 0).Name(s.template, nil)
	return s.Discard.Deliver(ctx, b)
}

func TestSinksAndOrderKeysGetTheSameFieldsOfARequest(t *testing.T) {
	template, err := field.Parse("{event_id|none} {header.x-TYPE|none} {.n}")
	if err != nil {
		t.Fatal(err)
	}
	const body = `{"n":1,"data":{"id":"inner"},"id":"evt_1","event_id":"Ev1"}`
	var compressed bytes.Buffer
	w := gzip.NewWriter(&compressed)
	if _, err := w.Write([]byte(body)); err != nil || w.Close() != nil {
		t.Fatal(err)
	}
	table := NewTable(1, []Route{{Source: "hooks", Form: Request}})
	for _, c := range []struct {
		header http.Header
		want   string
	}{
		{http.Header{"X-Type": {"a", "b"}}, "none a, b 1"},
		{http.Header{"X-Github-Delivery": {"d"}, "X-Type": {"push"}}, "d push 1"},
		{http.Header{"Shopify-Webhook-Id": {"d"}}, "d none 1"},
		{http.Header{"Webhook-Id": {"claimed"}, storedhttp.VerifiedID: {"verified"}}, "verified none 1"},
		{http.Header{"Stripe-Signature": {"s"}}, "evt_1 none 1"},
		{http.Header{"Stripe-Signature": {"s"}, "Webhook-Id": {"unsigned"}}, "evt_1 none 1"},
		{http.Header{"Stripe-Signature": {"s"}, "Content-Encoding": {"gzip"}}, "evt_1 none 1"},
		{http.Header{"Paddle-Signature": {"s"}}, "Ev1 none 1"},
		{http.Header{"X-Slack-Signature": {"s"}}, "Ev1 none 1"},
	} {
		request := &storedhttp.Request{Method: http.MethodPost, Target: "/", Header: c.header, Body: []byte(body)}
		if c.header.Get("Content-Encoding") != "" {
			request.Body = compressed.Bytes()
		}
		payload, err := storedhttp.Encode(request)
		if err != nil {
			t.Fatal(err)
		}
		stored := record.Record{Payload: payload}
		sink := &fieldSink{template: template}
		table.Wrap(sink).Deliver(t.Context(), sinks.Batch{Records: []record.Record{stored}})
		forKey := stored
		if err := table.ForFields()(&forKey); err != nil {
			t.Fatal(err)
		}
		key := field.NewReader("", "").Open(&forKey, 0).Name(template, nil)
		if sink.got != c.want || key != c.want {
			t.Errorf("%v: the sink gets %q and the order key %q, want %q", c.header, sink.got, key, c.want)
		}
		if id := strings.Fields(c.want)[0]; id != "none" && !slices.Contains(EventIDs(stored), id) {
			t.Errorf("%v: its ids are %q", c.header, EventIDs(stored))
		}
	}
}

func TestAForwardedRecordWasFirstStoredByItsEdge(t *testing.T) {
	atEdge, atHub := time.Unix(1000, 0), time.Unix(2000, 0)
	forwarded := func(appended int64) []byte {
		head := &uplink.Head{Origin: record.Origin{Host: "edge", Source: "socket"}}
		return append(new(uplink.Envelopes).Append(nil, &uplink.Record{Head: head, Appended: appended}), "payload"...)
	}
	firstStored := NewTable(1, []Route{{"socket", Payload}, {"hub", Forwarded}}).FirstStored()
	for name, tc := range map[string]struct {
		record.Record
		want time.Time
	}{
		"forwarded":       {record.Record{Source: 1, Payload: forwarded(atEdge.UnixNano())}, atEdge},
		"an unknown time": {record.Record{Source: 1, Payload: forwarded(0)}, atHub},
		"pushed":          {record.Record{Payload: forwarded(atEdge.UnixNano())}, atHub},
	} {
		tc.Appended = atHub
		if got := firstStored(&tc.Record); !got.Equal(tc.want) {
			t.Errorf("%s: got %v, want %v", name, got, tc.want)
		}
	}
}

// The protocol lets a sender leave out a request's position. At a hub, that must not make it a row of an outbox.
func TestAForwardedRequestWithoutAPositionKeepsItsEventID(t *testing.T) {
	request, err := storedhttp.Encode(&storedhttp.Request{
		Method: http.MethodPost, Target: "/", Header: http.Header{"X-Github-Delivery": {"d"}}, Body: []byte("{}"),
	})
	if err != nil {
		t.Fatal(err)
	}
	var envelopes uplink.Envelopes
	head := &uplink.Head{Origin: record.Origin{Kind: record.KindRequest, Peer: "sender"}}
	r := record.Record{Payload: append(envelopes.Append(nil, &uplink.Record{Head: head}), request...)}
	if err := NewTable(1, []Route{{Source: "hub", Form: Forwarded}}).ForFields()(&r); err != nil {
		t.Fatal(err)
	}
	if !r.Origin.NoPosition || r.Origin.EventID != "d" {
		t.Errorf("the origin is %+v", r.Origin)
	}
}
