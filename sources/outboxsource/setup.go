package outboxsource

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/weir-agent/weir/internal/setting"
)

// SetupSQL returns the statements that create the two tables of o, and that give a role the rights to relay. Each ends
// with a line break. Zero fields of o have their defaults, and an empty Done means Delete.
func SetupSQL(o Options, role string) string {
	setting.Complete(section, &o)
	o.Done = cmp.Or(o.Done, Delete)
	statements := []string{createOutbox(&o)}
	if o.Done != Delete {
		statements = append(statements, createIndex(&o, cmp.Or(o.OrderBy, "id"), shown(o.Done)+" IS NULL"))
	}
	statements = append(statements, createLeases(&o))
	for _, schema := range schemasOf(&o) {
		statements = append(statements, grantSchema(schema, role))
	}
	statements = append(statements, grantOutbox(&o, role), grantLeases(&o, role))
	return strings.Join(statements, "\n") + "\n"
}

func createOutbox(o *Options) string {
	more := ""
	if o.OrderBy != "" && o.OrderBy != "id" && o.OrderBy != "created_at" {
		more += ", " + shown(o.OrderBy) + " " + identityColumn
	}
	if o.Done != Delete {
		more += ", " + shown(o.Done) + " timestamptz"
	}
	return fmt.Sprintf("CREATE TABLE %s (id bigserial PRIMARY KEY, aggregate text, type text,\n"+
		"  %s jsonb NOT NULL, created_at timestamptz NOT NULL DEFAULT now()%s);", shownTable(o.Table), shown(o.Body), more)
}

// identityColumn defines a column that can order the rows.
const identityColumn = "bigint GENERATED ALWAYS AS IDENTITY UNIQUE"

func createLeases(o *Options) string {
	return "CREATE TABLE " + shownTable(o.LeaseTable) +
		" (name text PRIMARY KEY, holder text NOT NULL, until timestamptz NOT NULL);"
}

// createIndex returns the index for the polls. pending is the condition for rows that wait, or empty if all do.
func createIndex(o *Options, orderBy, pending string) string {
	if pending != "" {
		pending = " WHERE " + pending
	}
	return fmt.Sprintf("CREATE INDEX ON %s (%s)%s;", shownTable(o.Table), shown(orderBy), pending)
}

// schemasOf returns the schemas that the names of the tables state, each once.
func schemasOf(o *Options) (schemas []string) {
	for _, table := range []string{o.Table, o.LeaseTable} {
		schema, _, isQualified := strings.Cut(table, ".")
		if isQualified && (len(schemas) == 0 || schemas[0] != schema) {
			schemas = append(schemas, schema)
		}
	}
	return schemas
}

func grantSchema(schema, role string) string {
	return fmt.Sprintf("GRANT USAGE ON SCHEMA %s TO %s;", shown(schema), shown(role))
}

func grantOutbox(o *Options, role string) string {
	finish := "DELETE"
	if o.Done != Delete {
		finish = "UPDATE (" + shown(o.Done) + ")"
	}
	return fmt.Sprintf("GRANT SELECT, %s ON %s TO %s;", finish, shownTable(o.Table), shown(role))
}

func grantLeases(o *Options, role string) string {
	return fmt.Sprintf("GRANT SELECT, INSERT, UPDATE, DELETE ON %s TO %s;", shownTable(o.LeaseTable), shown(role))
}
