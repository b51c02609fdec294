package httpsink

import (
	"context"
	"net/http"

	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

// check implements sinks.Abilities.Check. It takes the path of a delivery, so that it misses none of its rules.
func (s *Sink) check(ctx context.Context, shard int, r *record.Record) string {
	records := []record.Record{*r}
	batch := sinks.Batch{Shard: shard, Records: records, Key: record.BatchKey(records), Attempt: 1}
	a := &attempt{Attempt: s.client.BeginDry(acceptingTransport{}), sink: s, batch: batch, dry: true}
	defer a.Release()
	o := a.send(ctx)[0]
	wasAnswered := o.Status != 0 // a made-up answer says nothing about the record
	if o.Verdict != sinks.Reject || wasAnswered {
		return ""
	}
	return o.Reason
}

// acceptingTransport responds to every request with 200.
type acceptingTransport struct{}

func (acceptingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Body == nil {
		r = r.Clone(r.Context())
		r.Body = http.NoBody
	}
	defer r.Body.Close() // in memory
	return new(captureTransport).RoundTrip(r)
}
