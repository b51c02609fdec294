//go:build !nopostgres

package pgsink

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-agent/weir/sinks/internal/sqlsink"
)

// advise adds to an error of the INSERT what would fix it.
func (p *plan) advise(err error) error {
	e, ok := errors.AsType[*pgconn.PgError](err)
	if !ok {
		return err
	}
	isOfField := slices.ContainsFunc(p.fields, func(f sqlsink.Field) bool {
		return f.Name == e.ColumnName || e.ColumnName == "" // a domain names no column
	})
	if e.Code == notNullViolation && isOfField {
		return errors.Join(err, errMissingField)
	}
	return &sqlsink.Advised{Err: err, Advice: p.adviceFor(e)}
}

func (p *plan) adviceFor(e *pgconn.PgError) string {
	alter := "run ALTER TABLE " + p.name
	missing := p.missingColumns()
	switch {
	case e.Code == undefinedTable && len(p.attributes) == 0:
		return fmt.Sprintf("run CREATE TABLE %s (%s, PRIMARY KEY (%s))", p.name, strings.Join(missing, ", "), quote(p.id))
	case e.Code == undefinedColumn && len(missing) > 0:
		return "check " + section + ".columns, or " + alter + " ADD " + strings.Join(missing, ", ADD ")
	case e.Code == datatypeMismatch && strings.Contains(e.Message, `"`+p.id+`"`):
		return p.adviceForID()
	case e.Code == noUniqueIndex:
		return p.adviceForKey(alter)
	case e.Code == notNullViolation && e.ColumnName != "":
		return "add it to " + section + ".columns, or " + alter + " ALTER " + quote(e.ColumnName) + " DROP NOT NULL"
	case lacksPartition(e):
		return fmt.Sprintf(`add one, or run CREATE TABLE %s_rest" PARTITION OF %s DEFAULT`, p.name[:len(p.name)-1], p.name)
	case e.Code != insufficientPrivilege:
		return ""
	case !p.mayInsert:
		return "run GRANT INSERT ON " + p.name + " TO " + quote(p.user)
	case strings.HasPrefix(e.Routine, "nextval"):
		words := strings.Split(e.Message, " ")
		return "run GRANT USAGE ON SEQUENCE " + quote(words[len(words)-1]) + " TO " + quote(p.user)
	}
	return ""
}

// adviceForID gives the id's column the type that the sink writes.
func (p *plan) adviceForID() string {
	const statement = "run ALTER TABLE %s ALTER %s TYPE %s USING %[2]s::text::%[3]s"
	return fmt.Sprintf(statement, p.name, quote(p.id), p.columns[0].kind)
}

// adviceForKey respects that a unique key must have the columns by which its table is partitioned.
func (p *plan) adviceForKey(alter string) string {
	columns := []string{p.id}
	for _, name := range p.partitionBy {
		if p.mayDiffer(name) {
			return fmt.Sprintf(`the column %s must be the same on a resend: add %[1]s = "{time}" to %s.columns`, name, section)
		}
		if name != p.id {
			columns = append(columns, name)
		}
	}
	return alter + " ADD UNIQUE (" + quote(columns...) + ")"
}

// missingColumns returns the definitions of the columns that the sink writes and the table lacks.
func (p *plan) missingColumns() (all []string) {
	for _, c := range p.columns {
		if _, exists := p.attributes[c.name]; !exists {
			all = append(all, quote(c.name)+" "+cmp.Or(strings.TrimPrefix(c.after, "::"), c.kind))
		}
	}
	return all
}
