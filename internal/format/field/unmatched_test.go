package field

import (
	"strings"
	"testing"

	"github.com/weir-agent/weir/wab/record"
)

func TestUnmatchedFields(t *testing.T) {
	never := func(int) bool { return false }
	for _, c := range []struct {
		name, template    string
		records, attempts int
		has               func(n int) bool
		want              string
	}{
		{"misspelled", "{.a}", 100, 1, never, "{.a}"},
		{"not from a file", "{file}", 100, 1, never, "{file}"},
		{"not a time", "{time}", 100, 1, never, "a valid time in text"},
		{"few records, retried", "{.a}", 99, 5, never, ""},
		{"with a fallback", "{.a|0}", 100, 1, never, ""},
		{"optional", "{?.a}", 100, 1, never, ""},
		{"null", "{.nothing}", 100, 1, never, ""},
		{"seen once", "{.a}", 5000, 1, func(n int) bool { return n == 7 }, ""},
		{"in bursts", "{.a}", 5000, 1, func(n int) bool { return n/200 == 1 }, ""},
		{"renamed", "{.a}", 1100, 1, func(n int) bool { return n < 100 }, "{.a}"},
		{"corrected", "{.a}", 2001, 1, func(n int) bool { return n == 2000 }, ""},
	} {
		template, _ := Parse(c.template)
		columns, names := NewReader("text", ""), NewReader("text", "")
		for i := range c.records * c.attempts {
			n := i % c.records
			r := record.Record{Payload: []byte(`{"text":"x","nothing":null}`)}
			if c.has(n) {
				r.Payload = []byte(`{"a":1}`)
			}
			r.Index = uint64(n)
			r.ID = record.ComputeID("", r.Index, r.Payload)
			columns.Open(&r, 0).Value(template, false)
			names.Open(&r, 0).Name(template, nil)
		}
		for _, reader := range []*Reader{columns, names} {
			if got := strings.Join(reader.Unmatched(100), ","); got != c.want {
				t.Errorf("%s: got %q, want %q", c.name, got, c.want)
			}
		}
	}
}
