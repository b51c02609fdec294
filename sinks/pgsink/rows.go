//go:build !nopostgres

package pgsink

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/weir-agent/weir/sinks/internal/sqlsink"
	"github.com/weir-agent/weir/sinks/setup"
)

// column is a table column that the sink writes.
type column struct {
	name string
	kind string // element type of the array parameter
	// before and after convert an element to the column's type.
	before, after string
	args          func(rs []sqlsink.Row) any
}

// columns returns the configured columns, starting with the id and the payload.
func (o *Options) columns() []column {
	id := column{name: o.IDColumn, kind: "text", args: func(rs []sqlsink.Row) any {
		return each(rs, func(r *sqlsink.Row) string { return r.ID.String() })
	}}
	if o.IDType == TypeBytea {
		id.kind, id.args = "bytea", func(rs []sqlsink.Row) any {
			return each(rs, func(r *sqlsink.Row) []byte { return r.ID[:] })
		}
	}
	payload := column{name: o.PayloadColumn, kind: "text", args: func(rs []sqlsink.Row) any {
		return each(rs, func(r *sqlsink.Row) string { return string(r.Payload) })
	}}
	switch o.PayloadType {
	case TypeJSONB:
		payload.after = "::jsonb"
	case TypeBytea:
		payload.kind, payload.args = "bytea", func(rs []sqlsink.Row) any {
			return each(rs, func(r *sqlsink.Row) []byte { return r.Payload })
		}
	}
	all := []column{id, payload}
	for _, c := range []column{
		{o.SegmentColumn, "text", "", "", func(rs []sqlsink.Row) any {
			return each(rs, func(r *sqlsink.Row) string { return r.Segment })
		}},
		{o.IndexColumn, "bigint", "", "", func(rs []sqlsink.Row) any {
			return each(rs, func(r *sqlsink.Row) int64 { return int64(r.Index) })
		}},
		{o.AppendedColumn, "timestamptz", "", "", func(rs []sqlsink.Row) any {
			return each(rs, func(r *sqlsink.Row) time.Time { return r.Appended })
		}},
	} {
		if c.name != "" {
			all = append(all, c)
		}
	}
	return all
}

func each[V any](rs []sqlsink.Row, value func(r *sqlsink.Row) V) []V {
	out := make([]V, len(rs))
	for i := range rs {
		out[i] = value(&rs[i])
	}
	return out
}

// fieldColumn returns the column for the field with that index, and the class of its values.
//
// Values are cast to the type without its width or domain. The INSERT applies those, and refuses a value
// that a cast would cut.
func fieldColumn(name string, index int, to attribute) (column, sqlsink.Class) {
	c := column{name: name, kind: "text", after: "::" + cmp.Or(to.SQL, "text"), args: func(rs []sqlsink.Row) any {
		return each(rs, func(r *sqlsink.Row) *string { return r.Values[index] })
	}}
	switch to.Type {
	case "int2", "int4", "int8":
		return c, sqlsink.Integer
	case "timestamp": // a cast to it would ignore an offset
		c.after = "::timestamptz AT TIME ZONE INTERVAL '0'"
		return c, sqlsink.Time
	case "uuid", "macaddr", "macaddr8":
		return c, sqlsink.Typed
	case "timestamptz":
		return c, sqlsink.Time
	case "date":
		return c, sqlsink.Date
	case "json", "jsonb":
		return c, sqlsink.JSON
	case "bytea": // a cast would read escapes
		c.before, c.after = "convert_to(", ", 'UTF8')"
	}
	switch to.Category {
	case "A": // an array literal, or a JSON array
		c.before = "(SELECT CASE WHEN list LIKE '{%' THEN list" + c.after +
			" ELSE ARRAY(SELECT jsonb_array_elements_text(list::jsonb))" + c.after + " END FROM (VALUES ("
		c.after = ")) AS v(list) WHERE list IS NOT NULL)"
		return c, sqlsink.Typed
	case "B", "D", "G", "I", "N", "R", "T": // boolean, time of day, geometry, address, number, range, interval
		return c, sqlsink.Typed
	}
	return c, sqlsink.Text
}

// statement returns an INSERT that takes one array per column, so its text does not depend on the number of rows.
func statement(table string, columns []column) string {
	var names, from, as, values []string
	for i, c := range columns {
		names = append(names, c.name)
		from = append(from, fmt.Sprintf("$%d::%s[]", i+1, c.kind))
		as = append(as, fmt.Sprintf("c%d", i+1))
		values = append(values, c.before+"r."+as[i]+c.after)
	}
	return fmt.Sprintf("INSERT INTO %s (%s) SELECT %s FROM unnest(%s) AS r(%s)", table, quote(names...),
		strings.Join(values, ", "), strings.Join(from, ", "), strings.Join(as, ", "))
}

// quote returns a list of identifiers.
func quote(names ...string) string {
	var quoted []string
	for _, name := range names {
		quoted = append(quoted, setup.Quote(name, `"`))
	}
	return strings.Join(quoted, ", ")
}

// arguments returns the arguments of the statement.
func (p *plan) arguments(records []sqlsink.Row) (args []any) {
	for _, c := range p.columns {
		args = append(args, c.args(records))
	}
	return args
}

// checkPayload returns why payload is invalid for the payload type, or "" if it is valid. The
// server is stricter about JSON: for example, it rejects \u0000 in a string.
func (o *Options) checkPayload(payload []byte) string {
	switch {
	case o.PayloadType == TypeBytea:
		return ""
	case !utf8.Valid(payload):
		return "the record is not UTF-8, which a column of type " + o.PayloadType + " needs"
	case bytes.IndexByte(payload, 0) >= 0:
		return "the record contains a NUL byte, which a column of type " + o.PayloadType + " cannot hold"
	case o.PayloadType == TypeJSONB && !json.Valid(payload):
		return "the record is not JSON"
	}
	return ""
}
