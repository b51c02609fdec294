package opening

import (
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/weir-agent/weir/internal/format/field"
	"github.com/weir-agent/weir/internal/format/signing"
	"github.com/weir-agent/weir/internal/format/storedhttp"
	"github.com/weir-agent/weir/internal/format/uplink"
	"github.com/weir-agent/weir/wab/record"
)

// ForFields returns a drain.Options.OpenRecord. It gives a record the payload that its producer wrote: for a request,
// the body without compression. An OTLP request stays as it is, because its items have no field in common.
func (t *Table) ForFields() func(*record.Record) error {
	openers := sync.Pool{New: func() any { return t.Opener() }}
	return func(r *record.Record) error {
		o := openers.Get().(*Opener)
		defer openers.Put(o)
		if err := o.Restore(r); err != nil {
			return err
		}
		if err := t.openRequest(r); err != nil || r.Request == nil {
			return err
		}
		if path, _, _ := strings.Cut(r.Request.Target, "?"); storedhttp.IsOTLP(path) {
			return nil
		}
		// A request without a readable body still has the fields of its origin.
		r.Payload, _ = decodedBody(r, func(int) error { return nil })
		keepHeadForFields(r)
		return nil
	}
}

// ForRules is like ForFields, but fails for a record whose fields cannot all be read. An OTLP request has only the fields
// of its origin and its head, and so has a request for which the error is field.ErrOnlyHead.
func (t *Table) ForRules() func(*record.Record) error {
	openers := sync.Pool{New: func() any { return t.Opener() }}
	return func(r *record.Record) error {
		o := openers.Get().(*Opener)
		defer openers.Put(o)
		if _, err := o.restoreContent(r); err != nil {
			return err
		}
		if err := checkSendable(r); err != nil {
			return err
		}
		if err := t.openRequest(r); err != nil {
			return err
		}
		if openBody(r, storedhttp.Unlimited) != nil {
			r.Payload = nil
			keepHeadForFields(r)
			return field.ErrOnlyHead
		}
		return nil
	}
}

// openBody gives a record that has its Request the fields of that request.
func openBody(r *record.Record, reserve storedhttp.Reserve) error {
	if r.Request == nil {
		return nil
	}
	var body []byte
	if path, _, _ := strings.Cut(r.Request.Target, "?"); !storedhttp.IsOTLP(path) {
		var err error
		if body, err = decodedBody(r, reserve); err != nil && !errors.Is(err, errNoBody) {
			return err
		}
	}
	r.Payload = body
	keepHeadForFields(r)
	return nil
}

// keepHeadForFields gives a request, whose payload is its decompressed body, an origin with its head and event id.
func keepHeadForFields(r *record.Record) {
	var origin record.Origin
	if r.Origin != nil {
		origin = *r.Origin
	}
	origin.Request = r.Request
	// A row has no event id. A peer may also send a webhook without a position, so only this weir's rows are certain.
	isOwnRow := isRow(r) && origin.Peer == ""
	if !isOwnRow {
		origin.EventID = eventID(r.Request.Header, func() []byte { return r.Payload })
	}
	r.Origin = &origin
}

func eventID(header http.Header, body func() []byte) string {
	if id := header.Get(storedhttp.VerifiedID); id != "" {
		return id
	}
	return signing.EventID(header, body)
}

// EventIDs returns the ids by which a provider knows a restored record, if that is a request. The first is the field
// {event_id}, and may be empty.
func EventIDs(r record.Record) []string {
	if OpenRequest(&r) != nil || r.Request == nil {
		return nil
	}
	id := eventID(r.Request.Header, func() []byte {
		body, _ := decodedBody(&r, storedhttp.Unlimited) // a body that cannot be read has no id
		return body
	})
	return append([]string{id}, signing.OtherIDs(r.Request.Header)...)
}

// FirstStored returns a drain.Options.FirstStored, or nil if the log has no forwarded records.
func (t *Table) FirstStored() func(*record.Record) time.Time {
	if !slices.ContainsFunc(t.routes[:], func(r route) bool { return r.form == Forwarded }) {
		return nil
	}
	parsers := sync.Pool{New: func() any { return new(uplink.Envelopes) }}
	return func(r *record.Record) time.Time {
		if t.routes[r.Source].form != Forwarded {
			return r.Appended
		}
		envelopes := parsers.Get().(*uplink.Envelopes)
		defer parsers.Put(envelopes)
		first, err := envelopes.Parse(FromEnvelope(r.Payload))
		if err != nil || first.Appended == 0 { // the sink reports the error
			return r.Appended
		}
		return time.Unix(0, first.Appended)
	}
}
