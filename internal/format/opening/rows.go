package opening

import (
	"bytes"
	"errors"

	"github.com/weir-agent/weir/internal/format/storedhttp"
	"github.com/weir-agent/weir/wab/record"
)

// isRow reports whether a restored record is a row of an outbox. A row is stored as a request, with its columns as
// headers. Unlike a request that a sender has made, it has no position.
func isRow(r *record.Record) bool {
	return r.Origin != nil && r.Origin.NoPosition && r.Origin.Kind == record.KindRequest
}

// OpenRow makes an opened request a plain record with fields, if it is a row of an outbox.
func OpenRow(r *record.Record) {
	if r.Request != nil && isRow(r) && r.Request.Target == "/" {
		keepHeadForFields(r)
		r.Request = nil
	}
}

// checkSendable returns the reason that a restored record gives for having no body; see storedhttp.Unsendable.
func checkSendable(r *record.Record) error {
	const emptyBody = "\x40" // in CBOR
	if !isRow(r) || !bytes.HasSuffix(r.Payload, []byte(emptyBody)) {
		return nil
	}
	stored, err := storedhttp.Decode(r.Payload)
	if err != nil || len(stored.Body) > 0 || stored.Header.Get(storedhttp.Unsendable) == "" {
		return nil
	}
	return errors.New(stored.Header.Get(storedhttp.Unsendable))
}
