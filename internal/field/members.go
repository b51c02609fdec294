package field

import (
	"strings"

	"github.com/tidwall/gjson"
)

// members lists the first members of an object, so that several fields cost one pass over its text.
type members struct {
	listed   bool
	complete bool // the object has no others
	count    int
	first    [16]struct{ key, raw string }
}

// find is like Find. in must be the same in every call.
func (m *members) find(in *gjson.Result, path string) gjson.Result {
	if !m.listed {
		m.list(in)
	}
	key, rest, nested := strings.Cut(path, ".")
	raw := m.rawOf(key)
	switch {
	case raw == "" && !nested && m.complete:
		return gjson.Result{}
	case raw != "" && !nested:
		return exact(gjson.Parse(raw))
	case strings.HasPrefix(raw, "{") && isPlain(path) && isPlain(rest):
		if v := gjson.Get(raw, rest); v.Exists() {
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
		if m.count == len(m.first) {
			return
		}
		m.first[m.count].key = key.Str
		m.first[m.count].raw = value.Raw
		m.count++
	}
	m.complete = true
}

func (m *members) rawOf(key string) string {
	for i := range m.count {
		if m.first[i].key == key {
			return m.first[i].raw
		}
	}
	return ""
}
