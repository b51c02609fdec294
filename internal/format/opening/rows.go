package opening

import (
	"bytes"
	"errors"
	"fmt"
	"strings"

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

// Reads says whether a sink's settings read a header, by its canonical name. A nil function reads none.
type Reads func(header string) bool

// checkColumns fails if r is an opened row that lacks a value which the sink reads.
func checkColumns(r *record.Record, reads Reads) error {
	if reads == nil || r.Request == nil || !isRow(r) {
		return nil
	}
	for _, entry := range r.Request.Header[storedhttp.Columns] {
		if isLeftOut := !strings.Contains(entry, "="); isLeftOut && reads(entry) {
			return fmt.Errorf("the column {header.%s} is too large, because a row's fields may have 31 KiB together: update "+
				"or delete the row", entry)
		}
	}
	return nil
}
