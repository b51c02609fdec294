package field

import (
	"net/textproto"
	"strings"
)

// headerOf returns the canonical name of the header that a field names, if it names one.
func headerOf(name string) (header string, ok bool) {
	header, ok = strings.CutPrefix(name, headerPrefix)
	if !ok {
		return "", false
	}
	return textproto.CanonicalMIMEHeaderKey(header), true
}

// isToken reports whether a name can be that of a header (RFC 9110, section 5.6.2).
func isToken(name string) bool {
	isForbidden := func(c rune) bool { return c <= ' ' || c > '~' || strings.ContainsRune(`"(),/:;<=>?@[\]{}`, c) }
	return name != "" && !strings.ContainsFunc(name, isForbidden)
}

// header returns a header of the request whose body the record is. Several values are joined, as HTTP allows.
func (r *Record) header(canonical string) string {
	if r.Origin == nil || r.Origin.Request == nil {
		return ""
	}
	return strings.Join(r.Origin.Request.Header[canonical], ", ")
}

// Headers returns the canonical names of the headers that t reads.
func (t Template) Headers() (names []string) {
	for _, r := range t.refs {
		if r.header != "" {
			names = append(names, r.header)
		}
	}
	return names
}

// RequiredHeaders is like Headers for the fields that have no fallback. It returns the names as they are written.
func (t Template) RequiredHeaders() (names []string) {
	for _, r := range t.refs {
		if r.header != "" && !r.hasFallback {
			names = append(names, strings.TrimPrefix(r.name, headerPrefix))
		}
	}
	return names
}

// NeedsRequest reports whether t has a field that only a stored request can give.
func (t Template) NeedsRequest() bool { return t.Names(eventID) || len(t.Headers()) > 0 }
