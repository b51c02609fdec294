//go:build !nomysql

package mysqlsink

import (
	"encoding/json"
	"strings"
	"unicode/utf8"

	"github.com/weir-agent/weir/sinks/setup"
	"github.com/weir-agent/weir/wab/record"
)

// column is a table column that the sink writes.
type column struct {
	name  string
	value func(r *record.Record) any
}

// columns returns the configured columns, starting with the id and the payload.
func (o *Options) columns() []column {
	id := column{o.IDColumn, func(r *record.Record) any { return r.ID.String() }}
	if o.IDType == TypeBinary {
		id.value = func(r *record.Record) any { return r.ID[:] }
	}
	payload := column{o.PayloadColumn, func(r *record.Record) any { return string(r.Payload) }}
	if o.PayloadType == TypeBlob {
		payload.value = func(r *record.Record) any { return r.Payload }
	}
	all := []column{id, payload}
	for _, c := range []column{
		{o.SegmentColumn, func(r *record.Record) any { return r.Segment }},
		{o.IndexColumn, func(r *record.Record) any { return int64(r.Index) }},
		{o.AppendedColumn, func(r *record.Record) any { return r.Appended }},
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
func statement(o *Options, n int) string {
	var names []string
	for _, c := range o.columns() {
		names = append(names, setup.Quote(c.name, "`"))
	}
	row := "(" + strings.Repeat("?,", len(names)-1) + "?)"
	var b strings.Builder
	b.WriteString("INSERT INTO " + setup.QuoteTable(o.Table, "`") + " (" + strings.Join(names, ",") + ") VALUES " + row)
	for range n - 1 {
		b.WriteString("," + row)
	}
	id := names[0]
	b.WriteString(" ON DUPLICATE KEY UPDATE " + id + "=IF(" + id + "=VALUES(" + id + ")," + id + ",NULL)")
	return b.String()
}

// arguments returns the arguments of the statement.
func (o *Options) arguments(records []record.Record) []any {
	columns := o.columns()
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
