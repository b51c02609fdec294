package field

import (
	"slices"
	"strings"

	"github.com/tidwall/gjson"
)

// maxMembers limits the memory for the list of one object. A wider object is scanned for each field.
const maxMembers = 1024

type member struct{ key, raw string }

// members lists the members of an object, so that several fields cost one pass over its text.
type members struct {
	listed   bool
	complete bool // the object has no others
	count    int
	first    [16]member // most records need no allocation
	more     []member
}

// find is like Find. in must be the same in every call.
func (m *members) find(in *gjson.Result, path string) gjson.Result {
	if !m.listed {
		m.list(in)
	}
	if !m.complete { // an unlisted member may repeat the key
		return Find(*in, path)
	}
	key, rest, nested := strings.Cut(path, ".")
	value := gjson.Parse(m.rawOf(key))
	if !nested {
		return exact(value)
	}
	if isPlain(path) {
		if v := descend(value, rest); v.Exists() {
			return exact(v)
		}
	}
	return Find(*in, path)
}

func (m *members) list(in *gjson.Result) {
	m.listed = true
	if !in.IsObject() {
		return
	}
	for key, value := range in.ForEach {
		switch {
		case m.count < len(m.first):
			m.first[m.count] = member{key.Str, value.Raw}
			m.count++
		case m.count+len(m.more) == maxMembers:
			return
		case m.more == nil:
			m.more = append(make([]member, 0, len(m.first)), member{key.Str, value.Raw})
		default:
			m.more = append(m.more, member{key.Str, value.Raw})
		}
	}
	m.complete = true
}

// rawOf returns the last value of a key, or "".
func (m *members) rawOf(key string) string {
	for _, part := range [][]member{m.more, m.first[:m.count]} {
		for _, one := range slices.Backward(part) {
			if one.key == key {
				return one.raw
			}
		}
	}
	return ""
}
