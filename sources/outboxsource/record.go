package outboxsource

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/weir-agent/weir/internal/format/storedhttp"
	"github.com/weir-agent/weir/internal/format/uplink"
	"github.com/weir-agent/weir/wab/record"
)

const (
	// maxBodyBytes leaves room in a record for the headers and the envelope.
	maxBodyBytes = record.MaxBytes - 2*storedhttp.Overhead
	// maxValueBytes limits the value of one field, and maxFieldsBytes the names and values of all.
	maxValueBytes  = 8 << 10
	maxFieldsBytes = storedhttp.MaxHeadBytes - 1<<10
)

// encoder makes records of rows. Each is a stored request in the envelope of a forwarded record, which can carry any
// id. So every release that has hubs can read it.
type encoder struct {
	head      *uplink.Head
	envelopes uplink.Envelopes
	header    http.Header // reused for each row
}

func newEncoder(host, source string) *encoder {
	origin := record.Origin{Host: host, Source: source, Kind: record.KindRequest}
	return &encoder{head: &uplink.Head{Origin: origin}, header: http.Header{}}
}

// wasUnsendable reports whether the row of the last call to encode becomes a dead letter.
func (e *encoder) wasUnsendable() bool { return e.header[storedhttp.Unsendable] != nil }

// encode returns the record for a row of fetchSQL, and the time of its creation, which is zero if it is unknown.
func (e *encoder) encode(t *table, values [][]byte) (payload []byte, created time.Time, err error) {
	body, err := bodyOf(t, values[bodyValue])
	if err != nil {
		return nil, time.Time{}, err
	}
	e.setFields(t, values[firstField:])
	if reason := whyUnsendable(t, values[keyValue], values[sizeValue], body); reason != "" {
		e.header[storedhttp.Unsendable] = []string{reason}
		body = nil
	}
	request, err := storedhttp.Encode(&storedhttp.Request{
		Method: http.MethodPost, Target: "/", Header: e.header, Body: body,
	})
	if err != nil {
		return nil, time.Time{}, err
	}
	envelope := uplink.Record{Head: e.head, ID: idOf(t, values, body)}
	created = parseTime(values[createdValue])
	if !created.IsZero() {
		envelope.Appended = created.UnixNano()
	}
	payload = make([]byte, 0, e.envelopes.Size(&envelope)+len(request))
	return append(e.envelopes.Append(payload, &envelope), request...), created, nil
}

func bodyOf(t *table, value []byte) ([]byte, error) {
	if value == nil || t.body.Base != "bytea" {
		return value, nil
	}
	const prefix = `\x`
	if len(value) < len(prefix) {
		return nil, errors.New("the server has sent a bytea that is not hexadecimal")
	}
	return hex.AppendDecode(nil, value[len(prefix):])
}

// whyUnsendable returns the reason for the row's dead letter, or "". size is that of the body in the table.
func whyUnsendable(t *table, key, size, body []byte) string {
	var fault string
	switch {
	case size == nil:
		fault = "NULL"
	case string(size) == "0":
		fault = "empty"
	case body == nil || len(body) > maxBodyBytes: // it can grow on its way to UTF-8
		stored, _ := strconv.Atoi(string(size))
		fault = fmt.Sprintf("too large (it has %d bytes, and the limit is %d)", max(stored, len(body)), maxBodyBytes)
	default:
		return ""
	}
	return fmt.Sprintf("in the row with %+q = %+.100q, the column %+q is %s: update or delete the row", t.key.Name, key,
		t.body.Name, fault)
}

// setFields leaves out the values that no header can hold. If they are too long together, it leaves out the longest.
func (e *encoder) setFields(t *table, values [][]byte) {
	clear(e.header)
	if t.hasJSONBody() {
		e.header["Content-Type"] = []string{"application/json"}
	}
	texts := make([]string, len(values))
	size := 0
	for i, f := range t.fields {
		texts[i] = string(values[i])
		if values[i] != nil && storedhttp.ValidValue(texts[i]) {
			e.header[f.header] = texts[i : i+1]
			size += len(f.header) + len(texts[i])
		}
	}
	for size > maxFieldsBytes {
		longest, most := "", -1
		for _, f := range t.fields {
			if value := e.header[f.header]; value != nil && len(value[0]) > most {
				longest = f.header
				most = len(value[0])
			}
		}
		delete(e.header, longest)
		size -= len(longest) + most
	}
}

// idOf returns an id that depends on the row alone. Receivers store it, so its definition in docs/reference/outbox.md
// must never change.
func idOf(t *table, values [][]byte, body []byte) record.ID {
	// The key and the body can both be used again, so something must tell the new row from the old one.
	var birth string
	switch {
	case values[createdValue] != nil:
		birth = strings.TrimSuffix(string(values[createdValue]), "+00")
	case t.key.isInteger():
		birth = string(values[xminValue])
	default:
		birth = string(values[orderValue])
	}
	head := make([]byte, 0, 128)
	for _, part := range [...]string{"weir-outbox-1", t.name, string(values[keyValue]), birth} {
		head = binary.LittleEndian.AppendUint32(head, uint32(len(part)))
		head = append(head, part...)
	}
	hash := sha256.New()
	hash.Write(head)
	hash.Write(body)
	var id record.ID
	hash.Sum(id[:0])
	return id
}

// parseTime reads a timestamp as the server prints it after the preamble. One without a time zone counts as UTC. The
// result is zero for NULL, and for a time that no record can have, such as infinity.
func parseTime(value []byte) time.Time {
	t, err := time.Parse(time.DateTime, strings.TrimSuffix(string(value), "+00"))
	if err != nil || t.Year() <= 1970 || t.Year() > 2200 {
		return time.Time{}
	}
	return t
}
