//go:build !nopostgres

package pgsink

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/jackc/pgx/v5"

	"github.com/weir-agent/weir/wab/record"
)

// column is a table column that the sink writes.
type column struct {
	name string
	kind string // element type of the array parameter
	cast string // cast to the column's type, or empty
	args func(rs []record.Record) any
}

// columns returns the configured columns, starting with the id and the payload.
func (o *Options) columns() []column {
	id := column{name: o.IDColumn, kind: "text", args: func(rs []record.Record) any {
		return each(rs, func(r *record.Record) string { return r.ID.String() })
	}}
	if o.IDType == TypeBytea {
		id.kind, id.args = "bytea", func(rs []record.Record) any {
			return each(rs, func(r *record.Record) []byte { return r.ID[:] })
		}
	}
	payload := column{name: o.PayloadColumn, kind: "text", args: func(rs []record.Record) any {
		return each(rs, func(r *record.Record) string { return string(r.Payload) })
	}}
	switch o.PayloadType {
	case TypeJSONB:
		payload.cast = "::jsonb"
	case TypeBytea:
		payload.kind, payload.args = "bytea", func(rs []record.Record) any {
			return each(rs, func(r *record.Record) []byte { return r.Payload })
		}
	}
	all := []column{id, payload}
	for _, c := range []column{
		{o.SegmentColumn, "text", "", func(rs []record.Record) any {
			return each(rs, func(r *record.Record) string { return r.Segment })
		}},
		{o.IndexColumn, "bigint", "", func(rs []record.Record) any {
			return each(rs, func(r *record.Record) int64 { return int64(r.Index) })
		}},
		{o.AppendedColumn, "timestamptz", "", func(rs []record.Record) any {
			return each(rs, func(r *record.Record) time.Time { return r.Appended })
		}},
	} {
		if c.name != "" {
			all = append(all, c)
		}
	}
	return all
}

func each[V any](rs []record.Record, value func(r *record.Record) V) []V {
	out := make([]V, len(rs))
	for i := range rs {
		out[i] = value(&rs[i])
	}
	return out
}

// statement returns the sink's INSERT. It takes one array per column, so its text does not depend
// on the number of rows. ON CONFLICT names the id column so that a conflict on another constraint
// is not mistaken for a duplicate.
func statement(o *Options) string {
	var names, from, values []string
	for i, c := range o.columns() {
		names = append(names, pgx.Identifier{c.name}.Sanitize())
		from = append(from, fmt.Sprintf("$%d::%s[]", i+1, c.kind))
		values = append(values, fmt.Sprintf("r.c%d%s", i+1, c.cast))
	}
	var as []string
	for i := range names {
		as = append(as, fmt.Sprintf("c%d", i+1))
	}
	return fmt.Sprintf("INSERT INTO %s (%s) SELECT %s FROM unnest(%s) AS r(%s) ON CONFLICT (%s) DO NOTHING",
		pgx.Identifier(strings.Split(o.Table, ".")).Sanitize(), strings.Join(names, ", "), strings.Join(values,
			", "), strings.Join(from, ", "), strings.Join(as, ", "), names[0])
}

// arguments returns the arguments of the statement.
func (o *Options) arguments(records []record.Record) (args []any) {
	for _, c := range o.columns() {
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
