// Package outboxsource relays the rows of an outbox table in PostgreSQL. See docs/reference/outbox.md.
//
// This package is not promised to other programs: see docs/reference/compatibility.md.
//
// The table is the only state. A row stays there until every sink has confirmed it, and the WAL holds only a
// disposable copy. Each poll begins at the table's first row, so there is no position that a late commit or a restored
// backup could make wrong.
//
// A lease chooses one relay among several weirs. It only saves duplicates: every relay sends the oldest remaining row
// first, so two that are active lose nothing, and do not change the order of first arrivals.
//
// The nopostgres build tag excludes the PostgreSQL client; the options then fail their check.
//
// # Where to look
//
//   - window.go, poll.go: which rows are read next.
//   - lease.go: which weir relays the table.
//   - record.go, statements.go: a row's id, and why a delete hits no other row.
//   - table.go: which tables can be relayed, and the SQL that repairs one.
package outboxsource
