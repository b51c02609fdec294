package storedhttp

import (
	"cmp"
	"encoding/binary"
	"net/http"
	"slices"
	"strings"
)

// This file writes and reads the few CBOR items of a head without reflection. That matters for an outbox, each of whose
// rows has a head of its own.

// The major types of CBOR (RFC 8949, section 3), as the first byte of an item has them.
const (
	byteString = 0x40
	textString = 0x60
	array      = 0x80
	pairs      = 0xa0
)

// appendItem appends the start of an item with n bytes, elements or pairs, in its shortest form.
func appendItem(b []byte, majorType byte, n int) []byte {
	switch {
	case n < 24:
		return append(b, majorType+byte(n))
	case n < 1<<8:
		return append(b, majorType+24, byte(n))
	case n < 1<<16:
		return binary.BigEndian.AppendUint16(append(b, majorType+25), uint16(n))
	}
	return binary.BigEndian.AppendUint32(append(b, majorType+26), uint32(n))
}

// appendBodyLength appends what precedes a body of n bytes.
func appendBodyLength(b []byte, n int) []byte { return appendItem(b, byteString, n) }

func appendText(b []byte, text string) []byte {
	return append(appendItem(b, textString, len(text)), text...)
}

// appendHead appends a stored request up to its body, in CBOR's core deterministic encoding.
func appendHead(b []byte, r *Request) []byte {
	names := make([]string, 0, 16)
	for name := range r.Header {
		names = append(names, name)
	}
	slices.SortFunc(names, func(a, b string) int { return cmp.Or(len(a)-len(b), strings.Compare(a, b)) })
	b = append(b, prefix...)
	b = appendText(b, r.Method)
	b = appendText(b, r.Target)
	b = appendItem(b, pairs, len(names))
	for _, name := range names {
		values := r.Header[name]
		b = appendText(b, name)
		b = appendItem(b, array, len(values))
		for _, value := range values {
			b = appendText(b, value)
		}
	}
	return b
}

// itemReader reads items that are shorter than 64 KiB. After anything else, it has failed and returns zero values.
type itemReader struct {
	rest   string
	failed bool
}

func (r *itemReader) take(n int) string {
	if r.failed || n > len(r.rest) {
		r.failed = true
		return ""
	}
	taken := r.rest[:n]
	r.rest = r.rest[n:]
	return taken
}

// length reads the start of an item.
func (r *itemReader) length(majorType byte) (n int) {
	first := r.take(1)
	if r.failed || first[0]-majorType > 25 {
		r.failed = true
		return 0
	}
	short := int(first[0] - majorType)
	if short < 24 {
		return short
	}
	for _, c := range []byte(r.take(short - 23)) {
		n = n<<8 | int(c)
	}
	return n
}

func (r *itemReader) text() string { return r.take(r.length(textString)) }

// readUsualHead returns what Decode would for a valid head in which each field has one value, and otherwise nil. The
// result shares the memory of head.
func readUsualHead(head string) *Request {
	r, rest := cutUsualHead(head)
	if rest != "" {
		return nil
	}
	return r
}

// SplitUsual is like Decode for a record with a short and usual head, and otherwise returns nil. The body is part of
// record. It is for heads that do not repeat, which Heads would remember in vain.
func SplitUsual(record []byte) *Request {
	start := string(record[:min(len(record), 384)])
	r, rest := cutUsualHead(start)
	if r == nil {
		return nil
	}
	r.Body = bodyIn(record[len(start)-len(rest):])
	if r.Body == nil {
		return nil
	}
	return r
}

// cutUsualHead reads such a head at the start of text.
func cutUsualHead(text string) (_ *Request, after string) {
	rest, hasPrefix := strings.CutPrefix(text, prefix)
	items := itemReader{rest: rest, failed: !hasPrefix}
	r := &Request{Form: form, Body: []byte{}}
	r.Method = items.text()
	r.Target = items.text()
	values := make([]string, min(items.length(pairs), maxFields+1))
	r.Header = make(http.Header, len(values))
	for i := range values {
		name := items.text()
		if items.length(array) != 1 {
			return nil, ""
		}
		values[i] = items.text()
		r.Header[name] = values[i : i+1 : i+1]
	}
	hasDuplicates := len(r.Header) < len(values)
	if items.failed || hasDuplicates || r.check() != nil {
		return nil, ""
	}
	return r, items.rest
}
