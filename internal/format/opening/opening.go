// Package opening is the one place that opens a stored record, between the log and the sinks. What a record is
// follows from the route that was stored with it, and not from today's configuration.
//
// # Where to look
//
//   - fields.go: a webhook's headers and event id as fields.
//   - ownids.go: an event's own id in the place of weir's.
//   - items.go: an OTLP request as one record for each item.
//   - memory.go: the memory for conversions.
package opening

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"os"
	"sync"
	"time"

	"github.com/weir-agent/weir/internal/format/field"
	"github.com/weir-agent/weir/internal/format/storedhttp"
	"github.com/weir-agent/weir/internal/format/uplink"
	"github.com/weir-agent/weir/internal/storage/batchhash"
	"github.com/weir-agent/weir/wab/record"
)

// Form is how the records of a route are stored. The values are in routes.json.
type Form string

const (
	// Unstated is the form of the routes of version 1.1.0 and earlier. Only its bytes say whether such a
	// record is a request.
	Unstated Form = ""
	// Payload, FileLine and Request are records of those kinds.
	Payload  Form = "payload"
	FileLine Form = "file"
	Request  Form = "request"
	// LineText is stored like FileLine, but the payload is only the text, and the rest is Record.Details.
	LineText Form = "line"
	// Forwarded is a record of any kind, in an envelope with its origin.
	Forwarded Form = "forwarded"
)

// Route describes the records that have one number in the log.
type Route struct {
	Source string
	Form   Form
}

// Table knows the routes of a log. It is safe for concurrent use.
type Table struct {
	instance uint64
	hop      string
	heads    storedhttp.Heads[*record.Request]
	routes   [math.MaxUint8 + 1]route

	largeSlot chan struct{} // see lease
	ends      *sync.Map     // see Fit
}

type route struct {
	form Form
	// origin is that of the route's records, and ofRequest that of an Unstated one that is a request.
	origin, ofRequest record.Origin
}

// HostName returns the host name for a weir's own records: the configured one, or the machine's if that is empty.
func HostName(configured string) string {
	host, err := os.Hostname()
	if err != nil || !uplink.IsName(host) {
		host = "localhost"
	}
	return cmp.Or(configured, host)
}

// NewTable returns the table of the log with that instance id. routes is indexed by record.Source.
func NewTable(instance uint64, routes []Route) *Table {
	host := HostName("")
	kinds := map[Form]record.Kind{FileLine: record.KindFileLine, Request: record.KindRequest}
	t := &Table{instance: instance, hop: uplink.Hop("", instance), largeSlot: make(chan struct{}, 1), ends: new(sync.Map)}
	t.heads.Value = headOf
	for n := range t.routes {
		var r Route
		if n < len(routes) {
			r = routes[n]
		}
		origin := record.Origin{Host: host, Source: r.Source, Kind: kinds[r.Form], Via: t.hop}
		ofRequest := origin
		ofRequest.Kind = record.KindRequest
		t.routes[n] = route{form: r.Form, origin: origin, ofRequest: ofRequest}
	}
	return t
}

// OnHost gives the log's own records that host name, unless it is empty, and returns t. It must be called before t
// is used.
func (t *Table) OnHost(name string) *Table {
	if name == "" {
		return t
	}
	for n := range t.routes {
		t.routes[n].origin.Host = name
		t.routes[n].ofRequest.Host = name
	}
	return t
}

// IsForwarded reports whether the records of a source are in envelopes.
func (t *Table) IsForwarded(source record.Source) bool { return t.routes[source].form == Forwarded }

// withKey returns the table for a sink that authenticates with that key.
func (t *Table) withKey(key string) *Table {
	keyed := &Table{instance: t.instance, hop: uplink.Hop(key, t.instance), routes: t.routes, ends: t.ends}
	keyed.heads.Value = headOf
	for n := range keyed.routes {
		keyed.routes[n].origin.Via = keyed.hop
		keyed.routes[n].ofRequest.Via = keyed.hop
	}
	return keyed
}

// Opener opens records one after another. It is not safe for concurrent use.
type Opener struct {
	table     *Table
	envelopes uplink.Envelopes
	ids       batchhash.Batch
	head      *uplink.Head // of the last forwarded record
	origin    *record.Origin
}

// Opener returns an opener for the log's records and dead letters.
func (t *Table) Opener() *Opener { return &Opener{table: t} }

// Table returns the table that o belongs to.
func (o *Opener) Table() *Table { return o.table }

// SourceName returns the name of the source that has stored the records with that number in this log.
func (o *Opener) SourceName(source record.Source) string { return o.table.routes[source].origin.Source }

// Restore turns r into the record that the first weir acked, with its Origin, coordinate, id and time. A request
// stays encoded; see OpenRequest. After an error, r is unchanged.
func (o *Opener) Restore(r *record.Record) error {
	defer o.ids.Flush()
	return o.restore(r)
}

// restore is Restore, but the id is only valid once o.ids is flushed.
func (o *Opener) restore(r *record.Record) error {
	moved, err := o.restoreContent(r)
	if moved {
		o.ids.AddID(&r.ID, r.Segment, r.Index, r.Payload)
	}
	return err
}

// restoreContent is Restore without the id. moved is as in unwrap.
func (o *Opener) restoreContent(r *record.Record) (moved bool, err error) {
	moved, err = o.unwrap(r)
	switch {
	case err != nil:
	case o.table.routes[r.Source].form == LineText:
		r.Details = r.Payload
		r.Payload = textOfLine(r.Details)
		moved = true
	case r.Origin.Kind == record.KindFileLine:
		r.Details = r.Payload
	}
	return moved, err
}

// textOfLine returns the text in the file source's object.
func textOfLine(object []byte) []byte {
	line := field.Record{Record: &record.Record{Payload: object, Details: object}}
	return []byte(line.Message())
}

// unwrap is Restore without the costly part. moved means that the id is still to be computed.
func (o *Opener) unwrap(r *record.Record) (moved bool, err error) {
	from := &o.table.routes[r.Source]
	if from.form != Forwarded {
		r.Origin = &from.origin
		if from.form == Unstated && storedhttp.Is(r.Payload) {
			r.Origin = &from.ofRequest
		}
		return false, nil
	}
	enveloped, err := withEnd(r.Payload, o.table.ends)
	if err != nil {
		return false, err
	}
	return o.unwrapForwarded(r, enveloped)
}

// unwrapForwarded gives r the origin and the payload that enveloped has.
func (o *Opener) unwrapForwarded(r *record.Record, enveloped []byte) (moved bool, err error) {
	first, err := o.envelopes.Parse(enveloped)
	if err != nil {
		return false, err
	}
	if first.Head != o.head {
		origin := first.Origin
		origin.Via += o.table.hop
		origin.NoPosition = first.Segment == ""
		o.head = first.Head
		o.origin = &origin
	}
	r.Origin = o.origin
	r.Payload = first.Payload
	r.Details = first.Details
	if first.Appended != 0 {
		r.Appended = time.Unix(0, first.Appended)
	}
	if first.Segment == "" { // it keeps its place in this log
		r.ID = cmp.Or(first.ID, r.ID)
		return false, nil
	}
	r.Segment = first.Segment
	r.Index = first.Index
	return true, nil
}

// OpenRequest sets r.Request and replaces the payload by the body as it was sent, if r is an encoded request.
// Without an Origin, as when a program calls a sink itself, the first bytes say whether it is one. The
// body shares no memory with the log.
func OpenRequest(r *record.Record) error {
	if r.Request != nil || !isRequest(r) {
		return nil
	}
	stored, err := storedhttp.Decode(r.Payload)
	if err != nil {
		return err
	}
	r.Request = headOf(stored)
	r.Payload = stored.Body
	return nil
}

// openRequest is OpenRequest, but records share their heads, and the body is not copied.
func (t *Table) openRequest(r *record.Record) error {
	if r.Request != nil || !isRequest(r) {
		return nil
	}
	if isRow(r) { // no two rows have the same head
		if stored := storedhttp.SplitUsual(r.Payload); stored != nil {
			r.Request = headOf(stored)
			r.Payload = stored.Body
			return nil
		}
	}
	head, body := t.heads.Split(r.Payload)
	if head == nil || body == nil {
		return OpenRequest(r)
	}
	r.Request = head
	r.Payload = body
	return nil
}

func isRequest(r *record.Record) bool {
	// The format is public, so a producer may push a request for a sink to replay.
	mayBePushed := r.Origin == nil || r.Origin.Source == "socket"
	if mayBePushed {
		return storedhttp.Is(r.Payload)
	}
	return r.Origin.Kind == record.KindRequest
}

func headOf(r *storedhttp.Request) *record.Request {
	return &record.Request{Method: r.Method, Target: r.Target, Header: r.Header}
}

var errNoBody = errors.New("the record is a request without a body, which only a sink that replays requests takes")

// decodedBody returns the body of an opened request without its compression.
func decodedBody(r *record.Record, reserve storedhttp.Reserve) ([]byte, error) {
	encoding := ""
	if values := r.Request.Header["Content-Encoding"]; len(values) > 0 {
		encoding = values[0]
	}
	body, err := storedhttp.ReadBody(r.Payload, encoding, record.MaxBytes, reserve)
	switch {
	case err != nil:
		return nil, fmt.Errorf("decompress a stored request: %w", err)
	case len(body) == 0:
		return nil, errNoBody
	}
	return body, nil
}
