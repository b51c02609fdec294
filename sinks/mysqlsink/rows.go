//go:build !nomysql

package mysqlsink

import (
	"encoding/json"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/weir-agent/weir/sinks/internal/sqlsink"
	"github.com/weir-agent/weir/sinks/setup"
)

// column is a table column that the sink writes.
type column struct {
	name  string
	kind  string // a type that suits it
	value func(r *sqlsink.Row) any
}

// columns returns the configured columns, starting with the id and the payload.
func (o *Options) columns() []column {
	id := column{o.IDColumn, "varchar(71)", func(r *sqlsink.Row) any { return r.ID.String() }}
	if o.IDType == TypeBinary {
		id.kind = "binary(32)"
		id.value = func(r *sqlsink.Row) any { return r.ID[:] }
	}
	payload := column{o.PayloadColumn, "longtext", func(r *sqlsink.Row) any { return string(r.Payload) }}
	if o.PayloadType == TypeBlob {
		payload.kind = "longblob"
		payload.value = func(r *sqlsink.Row) any { return r.Payload }
	}
	all := []column{id, payload}
	for _, c := range []column{
		{o.SegmentColumn, "text", func(r *sqlsink.Row) any { return r.Segment }},
		{o.IndexColumn, "bigint", func(r *sqlsink.Row) any { return int64(r.Index) }},
		{o.AppendedColumn, "datetime(6)", func(r *sqlsink.Row) any { return r.Appended }},
	} {
		if c.name != "" {
			all = append(all, c)
		}
	}
	return all
}

// statement returns the INSERT for n rows. ON DUPLICATE KEY fires for any unique key, but only a
// conflict on the id is a duplicate. Any other conflict sets the id to NULL, which fails the
// statement.
func (p *plan) statement(n int) string {
	var names []string
	for _, c := range p.columns {
		names = append(names, setup.Quote(c.name, "`"))
	}
	row := "(" + strings.Repeat("?,", len(names)-1) + "?)"
	var b strings.Builder
	b.WriteString("INSERT INTO " + p.name + " (" + strings.Join(names, ",") + ") VALUES " + row)
	for range n - 1 {
		b.WriteString("," + row)
	}
	if p.insertOnly {
		return b.String()
	}
	id := names[0]
	b.WriteString(" ON DUPLICATE KEY UPDATE " + id + "=IF(" + id + "=VALUES(" + id + ")," + id + ",NULL)")
	return b.String()
}

// arguments returns the arguments of the statement.
func (p *plan) arguments(records []sqlsink.Row) []any {
	columns := p.columns
	args := make([]any, 0, len(records)*len(columns))
	for i := range records {
		for _, c := range columns {
			args = append(args, c.value(&records[i]))
		}
	}
	return args
}

// checkPayload returns why payload is invalid for the payload type, or "" if it is valid.
func (o *Options) checkPayload(payload []byte) string {
	switch {
	case o.PayloadType == TypeBlob:
		return ""
	case !utf8.Valid(payload):
		return "the record is not UTF-8, which a column of type " + o.PayloadType + " needs"
	case o.PayloadType == TypeJSON && !json.Valid(payload):
		return "the record is not JSON"
	}
	return ""
}

// fieldColumn returns the column for the field with that index, and the class of its values.
func fieldColumn(name string, index int, to attribute) (column, sqlsink.Class) {
	c := column{name, "text", func(r *sqlsink.Row) any { return r.Values[index] }}
	if to.checksJSON {
		return c, sqlsink.JSON
	}
	switch to.kind {
	case "bit": // it would take the bytes of a text
		c.value = func(r *sqlsink.Row) any { return asBits(r.Values[index]) }
		return c, sqlsink.Integer
	case "tinyint", "smallint", "mediumint", "int", "bigint":
		return c, sqlsink.Integer
	case "datetime", "timestamp":
		return c, sqlsink.Time
	case "decimal", "float", "double", "time", "year", "uuid", "inet4", "inet6":
		return c, sqlsink.Typed
	case "date":
		return c, sqlsink.Date
	case "json":
		return c, sqlsink.JSON
	}
	return c, sqlsink.Text
}

func asBits(text *string) any {
	if text == nil {
		return nil
	}
	bits, err := strconv.ParseUint(*text, 10, 64)
	if err != nil {
		return "more than 64 bits" // so the server refuses it
	}
	return bits
}
