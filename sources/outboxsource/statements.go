package outboxsource

import (
	"cmp"
	"fmt"
	"strings"
	"time"
)

// This file has the statements for a table. In each, o is the outbox.

func of(c *column) string { return "o." + quoted(c.Name) }

// waiting returns the FROM and WHERE clauses for the rows that wait.
func (t *table) waiting() string {
	return fmt.Sprintf("FROM %s o WHERE %s", t.name, cmp.Or(t.pending(quoted), "true"))
}

func (t *table) orderBy() string {
	if t.order == t.key {
		return "ORDER BY " + of(t.key)
	}
	return "ORDER BY " + of(t.order) + ", " + of(t.key)
}

// listSQL selects the versions of the first rows.
func (t *table) listSQL(limit int) string {
	return fmt.Sprintf("SELECT %s::text, o.xmin %s %s LIMIT %d", of(t.key), t.waiting(), t.orderBy(), limit)
}

// lookUpSQL selects the present versions of some rows, if they still wait.
func (t *table) lookUpSQL(rows []*row) string {
	keys := arrayOf(rows, t.key.Type, func(r *row) string { return r.key })
	return fmt.Sprintf("SELECT %s::text, o.xmin %s AND %s = ANY (%s)", of(t.key), t.waiting(), of(t.key), keys)
}

// lastSQL selects the value of order_by of the last row.
func (t *table) lastSQL() string {
	return fmt.Sprintf("SELECT %[1]s::text %[2]s AND %[1]s IS NOT NULL ORDER BY %[1]s DESC LIMIT 1", of(t.order),
		t.waiting())
}

// listUpToSQL is like listSQL for the rows up to a result of lastSQL, or null. A row without an order may be one of
// them.
func (t *table) listUpToSQL(last string, limit int) string {
	condition := "false"
	if last != null {
		condition = fmt.Sprintf("%s <= %s::%s", of(t.order), literal(last), t.order.Type)
	}
	if !t.order.NotNull {
		condition += " OR " + of(t.order) + " IS NULL"
	}
	return fmt.Sprintf("SELECT %s::text, o.xmin %s AND (%s) %s LIMIT %d", of(t.key), t.waiting(), condition, t.orderBy(),
		limit)
}

// countSQL counts the rows that wait, up to a limit.
func (t *table) countSQL(limit int) string {
	return fmt.Sprintf("SELECT count(*) FROM (SELECT %s LIMIT %d) counted", t.waiting(), limit)
}

// The values of a row of fetchSQL. One value for each field follows.
const (
	keyValue = iota
	xminValue
	createdValue
	orderValue
	sizeValue
	bodyValue // NULL if it is too large
	firstField
)

// fetchSQL has two results. The first is one row with the server and the signature, which also locks the table against
// a migration. The second has those of the rows that still exist, in the same order. OFFSET 0 makes the server look up
// each key by itself, and convert each value to text once.
func (t *table) fetchSQL(versions []version) string {
	created, order, body := "NULL::text", "NULL::text", of(t.body)+"::text"
	if t.created != nil {
		created = of(t.created) + "::text"
	}
	if !t.key.isInteger() {
		order = of(t.order) + "::text"
	}
	if t.body.Base == "bytea" {
		body = of(t.body) + "::bytea"
	}
	var inner, outer strings.Builder
	for i, f := range t.fields {
		fmt.Fprintf(&inner, ", o.%s::text AS f%d", quoted(f.column), i)
		fmt.Fprintf(&outer, ", CASE WHEN octet_length(f%[1]d) <= %[2]d THEN f%[1]d END", i, maxValueBytes)
	}
	keys := arrayOf(versions, t.key.Type, func(v version) string { return v.key })
	return fmt.Sprintf(`SELECT %[1]s, %[2]s WHERE NOT EXISTS (SELECT FROM %[3]s WHERE false);
SELECT r.k, x, c, s, octet_length(b), CASE WHEN octet_length(b) <= %[4]d THEN b END%[5]s
FROM unnest(%[6]s) WITH ORDINALITY d (k, n), LATERAL (
 SELECT %[7]s::text AS k, o.xmin AS x, %[8]s AS c, %[9]s AS s, %[10]s AS b%[11]s FROM %[3]s o WHERE %[7]s = d.k OFFSET 0
) r ORDER BY d.n`,
		serverID, signatureOf(literal(t.name)+"::regclass"), t.name, maxBodyBytes, outer.String(), keys,
		of(t.key), created, order, body, inner.String())
}

// sameRows returns a table d with the rows, and the condition under which o is one of them and no other.
//
// A key can be used again, which xmin shows. A restored backup repeats xmin as well, but runs on another server. A
// crash of one backend can lose asynchronous commits and repeat both without a new server, which the time of creation
// shows.
func (t *table) sameRows(rows []*row) (from, where string) {
	keys := arrayOf(rows, t.key.Type, func(r *row) string { return r.key })
	arrays := keys + ", " + arrayOf(rows, "xid", func(r *row) string { return r.xmin })
	where = fmt.Sprintf("%[1]s = %[2]s AND %[3]s = ANY (%[4]s) AND %[3]s = d.k AND o.xmin = d.x", serverID,
		literal(t.server), of(t.key), keys)
	if t.created == nil {
		return "unnest(" + arrays + ") d (k, x)", where
	}
	arrays += ", " + arrayOf(rows, t.created.Base, func(r *row) string { return r.created })
	return "unnest(" + arrays + ") d (k, x, c)", where + " AND " + of(t.created) + " IS NOT DISTINCT FROM d.c"
}

// withoutLoops keeps a planner that expects a single row from comparing each row with all of d.
const withoutLoops = "SET LOCAL enable_nestloop = off; "

// finishSQL deletes or marks rows.
func (t *table) finishSQL(rows []*row) string {
	from, where := t.sameRows(rows)
	if t.done == nil {
		return fmt.Sprintf("%sDELETE FROM %s o USING %s WHERE %s", withoutLoops, t.name, from, where)
	}
	value := "true"
	if t.done.isTimestamp() {
		value = "now()"
	}
	return fmt.Sprintf("%sUPDATE %s o SET %s = %s FROM %s WHERE %s", withoutLoops, t.name, quoted(t.done.Name), value,
		from, where)
}

// unfinishedSQL selects one of the rows that finishSQL has left as they were.
func (t *table) unfinishedSQL(rows []*row) string {
	from, where := t.sameRows(rows)
	return fmt.Sprintf("%sSELECT true FROM %s o, %s WHERE %s LIMIT 1", withoutLoops, t.name, from, where)
}

// renewSQL takes or renews the lease. It selects whether that has succeeded, the previous holder, and the server. It
// writes nothing while another holder's lease lasts.
func (t *table) renewSQL(me string, lease time.Duration) string {
	return fmt.Sprintf(`WITH was AS (SELECT holder, until FROM %[1]s WHERE name = %[2]s), won AS (
 INSERT INTO %[1]s AS l (name, holder, until) SELECT %[2]s, %[3]s, now() + interval '%[4]d ms'
 WHERE NOT EXISTS (SELECT FROM was WHERE holder <> %[3]s AND until > now())
 ON CONFLICT (name) DO UPDATE SET holder = excluded.holder, until = excluded.until
 WHERE l.holder = %[3]s OR l.until <= now() RETURNING holder)
SELECT EXISTS (SELECT FROM won), coalesce((SELECT holder FROM was), ''), %[5]s`,
		t.leases, literal(t.name), literal(me), lease.Milliseconds(), serverID)
}

func (t *table) releaseSQL(me string) string {
	return fmt.Sprintf("DELETE FROM %s WHERE name = %s AND holder = %s", t.leases, literal(t.name), literal(me))
}
