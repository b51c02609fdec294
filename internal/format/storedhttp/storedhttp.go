// Package storedhttp encodes a whole HTTP request as a record. The format is specified in
// docs/spec/format.md, "The stored request". The HTTP source writes it and the HTTP sink replays it.
package storedhttp

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"net/textproto"
	"net/url"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/fxamacker/cbor/v2"
)

const (
	// MaxHeadBytes limits the combined size of the method, the target, and the header names and
	// values.
	MaxHeadBytes = 32 << 10
	// maxFields limits the number of header fields, and the number of values per field.
	maxFields = 256
	// Overhead is an upper bound on the size of a record minus its body.
	Overhead = 64 << 10

	family = "weir-http-"
	form   = family + "1"
)

// VerifiedID is the header in which the HTTP source stores the event id of a request whose signature it has verified.
// It is empty if no header has the id.
// It is never taken from a sender, or replayed. It does not begin with Weir-, which no release would decode.
const VerifiedID = "X-Weir-Verified-Id"

// Unsendable is the header in which the outbox source says why a row has no body. Such a record becomes a dead letter
// with that reason. It means nothing in a request that has a position, as those of the HTTP source do.
const Unsendable = "X-Weir-Unsendable"

// tag is the self-described CBOR tag (55799). Every stored request starts with prefix: the tag, the
// head of a five-element array, and the first element, which names the format.
const (
	tag    = "\xd9\xd9\xf7"
	prefix = tag + "\x85" + "\x6b" + form
)

// The options are constant and valid, so there is no error.
var decoding, _ = cbor.DecOptions{
	DupMapKey: cbor.DupMapKeyEnforcedAPF, IndefLength: cbor.IndefLengthForbidden, TagsMd: cbor.TagsForbidden,
	MaxNestedLevels: 4, MaxArrayElements: maxFields, MaxMapPairs: maxFields,
}.DecMode()

// Request is an HTTP request.
type Request struct {
	_ struct{} `cbor:",toarray"`
	// Form is the name and version of the format. Encode sets it.
	Form   string
	Method string
	// Target is the path and query from the request line, such as "/v1/logs?a=b".
	Target string
	// Header has only fields for which Carried is true, under their canonical names.
	Header http.Header
	Body   []byte
}

// Is reports whether a record claims to be a stored request, of any version.
func Is(record []byte) bool { return formOf(record) != "" }

// Find returns the end of data that begins with a stored request, such as the one in an envelope, or nil.
func Find(data []byte) []byte {
	start := bytes.Index(data, []byte(prefix))
	if start < 0 {
		return nil
	}
	return data[start:]
}

// formOf returns the format that a stored request names, or "" if record is not one. In every
// version, the name is a short text at the start of a short array.
func formOf(record []byte) string {
	const short = 24 // the first byte of an item includes a length below this
	b, ok := bytes.CutPrefix(record, []byte(tag))
	if !ok || len(b) < 2 || b[0]-array >= short || b[1]-textString >= short {
		return ""
	}
	name := b[2:min(len(b), 2+int(b[1]-textString))]
	if !bytes.HasPrefix(name, []byte(family)) {
		return ""
	}
	return string(name)
}

// Encode encodes r as a record. It rejects anything that Decode would reject.
func Encode(r *Request) ([]byte, error) { return EncodeAfter(nil, r) }

// EncodeAfter is like Encode, but the result begins with a copy of envelope.
func EncodeAfter(envelope []byte, r *Request) ([]byte, error) {
	r.Form = form
	if err := r.check(); err != nil {
		return nil, err
	}
	head := appendHead(make([]byte, 0, r.headBytes()+64), r)
	head = appendBodyLength(head, len(r.Body))
	return bytes.Join([][]byte{envelope, head, r.Body}, nil), nil // Join does not clear the memory first
}

// Decode decodes a record produced by Encode. The result shares no memory with the record.
func Decode(record []byte) (*Request, error) {
	if name := formOf(record); name != "" && name != form {
		return nil, fmt.Errorf("stored request: it has the format %q, and this weir reads %s: upgrade weir", name, form)
	}
	if !bytes.HasPrefix(record, []byte(prefix)) {
		return nil, errors.New("stored request: the record lacks the format prefix")
	}
	r := new(Request)
	if err := decoding.Unmarshal(record[len(tag):], r); err != nil {
		return nil, fmt.Errorf("stored request: %w", err)
	}
	return r, r.check()
}

func (r *Request) headBytes() int {
	n := len(r.Method) + len(r.Target)
	for name, values := range r.Header {
		for _, v := range values {
			n += len(name) + len(v)
		}
	}
	return n
}

func (r *Request) check() error {
	wrong := func(format string, args ...any) error { return fmt.Errorf("stored request: "+format, args...) }
	if !Storable(r.Method) {
		return wrong("method %.20q: only POST, PUT, PATCH and DELETE are stored", r.Method)
	}
	if n := r.headBytes(); n > MaxHeadBytes {
		return wrong("the target and header are %d bytes; the limit is %d", n, MaxHeadBytes)
	}
	if err := checkTarget(r.Target); err != nil {
		return wrong("%w", err)
	}
	if len(r.Header) > maxFields {
		return wrong("the header has %d fields; the limit is %d", len(r.Header), maxFields)
	}
	for name, values := range r.Header {
		if !Carried(name) || textproto.CanonicalMIMEHeaderKey(name) != name || !ValidName(name) {
			return wrong("the header field %.40q cannot be stored", name)
		}
		if len(values) == 0 || len(values) > maxFields || slices.ContainsFunc(values, badValue) {
			return wrong("the header field %s has too many values, or one that is not plain UTF-8 text", name)
		}
	}
	return nil
}

// checkTarget rejects a target that could escape the path of the sink's URL.
func checkTarget(target string) error {
	if target == "/" { // each row of an outbox has it
		return nil
	}
	u, err := url.ParseRequestURI(target)
	if err != nil || !strings.HasPrefix(target, "/") || !utf8.ValidString(target) {
		return errors.New("the target is not a path with a query")
	}
	for part := range strings.FieldsFuncSeq(u.Path, func(c rune) bool { return c == '/' || c == '\\' }) {
		if part == "." || part == ".." {
			return errors.New("the path has a . or .. element")
		}
	}
	return nil
}

// ValidValue reports whether a header field can be stored with this value.
func ValidValue(v string) bool { return !badValue(v) }

func badValue(v string) bool {
	for _, c := range []byte(v) {
		if c < ' ' && c != '\t' || c == 0x7f {
			return true
		}
	}
	return !utf8.ValidString(v)
}

// ValidName reports whether s is a token (RFC 9110, section 5.6.2).
func ValidName(s string) bool {
	for _, c := range []byte(s) {
		switch c {
		case '"', '(', ')', ',', '/', ':', ';', '<', '=', '>', '?', '@', '[', '\\', ']', '{', '}':
			return false
		}
		if c <= ' ' || c >= 0x7f {
			return false
		}
	}
	return s != ""
}

// Storable reports whether requests with this method are stored. Only methods that write are.
func Storable(method string) bool {
	switch method {
	case http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete:
		return true
	}
	return false
}

// Carried reports whether the header field with this canonical name is stored and replayed.
// Hop-by-hop fields, the content length, cookies and fields that weir sets itself are not.
func Carried(name string) bool {
	switch name {
	case "Connection", "Keep-Alive", "Te", "Trailer", "Transfer-Encoding", "Upgrade", "Content-Length", "Host",
		"Expect", "Accept-Encoding", "Cookie", "Cookie2", "Set-Cookie", "Http2-Settings":
		return false
	}
	return !strings.HasPrefix(name, "Proxy-") && !strings.HasPrefix(name, "Weir-")
}
