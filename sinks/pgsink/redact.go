//go:build !nopostgres

package pgsink

import (
	"errors"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-agent/weir/internal/format/redact"
	"github.com/weir-agent/weir/sinks/internal/sqlsink"
)

// hideValues removes the values of rows from the server's message in err, and names their column instead.
func (p *plan) hideValues(err error, rows []sqlsink.Row) {
	e, ok := errors.AsType[*pgconn.PgError](err)
	if !ok {
		return
	}
	column := p.columnQuotedIn(e.Message, rows)
	if strings.HasPrefix(e.Code, "22") || strings.Contains(e.Message, `: "`) {
		e.Message = redact.Quoted(e.Message)
	}
	if isFromFunction := e.Where != ""; isFromFunction {
		redact.Words(sqlsink.RecordsOf(rows), &e.Message)
	}
	if column != "" && strings.Contains(e.Message, redact.Mark) {
		e.Message += " (column " + column + ")"
	}
}

// columnQuotedIn returns the only column that has the value which message quotes, or "".
func (p *plan) columnQuotedIn(message string, rows []sqlsink.Row) (column string) {
	first, last := strings.Index(message, `"`), strings.LastIndex(message, `"`)
	if first == last {
		return ""
	}
	for _, row := range rows {
		for i, value := range row.Values {
			if value == nil || *value != message[first+1:last] {
				continue
			}
			if column != "" && column != p.fields[i].Name {
				return ""
			}
			column = p.fields[i].Name
		}
	}
	return column
}
