package setup

import (
	"strings"

	"github.com/weir-agent/weir/internal/setting"
)

// Columns names the table columns that a sink writes. Segment, Index and Appended may be empty.
type Columns struct{ ID, Payload, Segment, Index, Appended string }

// Check validates the table and column names and adds any errors to f. Sinks quote names, so a name
// may contain any character except NUL, up to maxBytes. qualifier is the database's term for the
// part of a table name before the dot, such as "schema".
func (c Columns) Check(f *setting.Faults, table, qualifier string, maxBytes int) {
	name := func(key, name string) {
		if name == "" || len(name) > maxBytes || strings.Contains(name, "\x00") {
			f.Add(key, "%q is not a name of 1 to %d bytes", name, maxBytes)
		}
	}
	if parts := strings.Split(table, "."); len(parts) > 2 {
		f.Add("table", "%q is neither name nor %s.name", table, qualifier)
	} else {
		for _, part := range parts {
			name("table", part)
		}
	}
	seen := map[string]string{}
	for _, one := range []struct{ key, name string }{
		{"id_column", c.ID},
		{"payload_column", c.Payload},
		{"segment_column", c.Segment},
		{"index_column", c.Index},
		{"appended_column", c.Appended},
	} {
		if one.name == "" && one.key != "id_column" && one.key != "payload_column" {
			continue
		}
		name(one.key, one.name)
		if other := seen[one.name]; other != "" {
			f.Add(one.key, "%q is already used for %s", one.name, other)
		}
		seen[one.name] = one.key
	}
}

// Quote quotes a single identifier, such as a column name, with the given quote character.
func Quote(name, quote string) string {
	return quote + strings.ReplaceAll(name, quote, quote+quote) + quote
}

// QuoteTable quotes each dot-separated part of a possibly qualified table name.
func QuoteTable(name, quote string) string {
	parts := strings.Split(name, ".")
	for i, part := range parts {
		parts[i] = Quote(part, quote)
	}
	return strings.Join(parts, ".")
}
