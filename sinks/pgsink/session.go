//go:build !nopostgres

package pgsink

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-agent/weir/sinks/internal/sqlsink"
	"github.com/weir-agent/weir/sinks/setup"
)

const (
	// syncCommit makes the transaction's commit wait. It is sent with every transaction, because a pooler
	// does not keep the settings of a session.
	syncCommit = `SELECT set_config('synchronous_commit', 'on', true)
		WHERE current_setting('synchronous_commit', true) = 'off'`

	hasStandbys = `SELECT coalesce(current_setting('synchronous_standby_names', true), '') <> ''`

	// emptyWrite writes to the server's log without touching a table or needing a privilege on one.
	emptyWrite = `SELECT pg_logical_emit_message(true, 'weir', '')`

	findUnlogged = `WITH RECURSIVE tree(id) AS (
			SELECT to_regclass($1)::oid UNION SELECT inhrelid FROM pg_inherits JOIN tree ON inhparent = id
		) SELECT relname::text FROM pg_class JOIN tree ON pg_class.oid = id
		WHERE relpersistence <> 'p' AND relkind = 'r' LIMIT 1`

	// findType looks through domains.
	findType = `WITH RECURSIVE kind(id, modifier) AS (
			SELECT atttypid, atttypmod FROM pg_attribute WHERE attrelid = to_regclass($1) AND attname::text = $2
			UNION ALL
			SELECT typbasetype, typtypmod FROM pg_type JOIN kind ON pg_type.oid = id WHERE typtype = 'd'
		) SELECT typname::text, typcategory::text, modifier FROM pg_type JOIN kind ON pg_type.oid = id
		WHERE typtype <> 'd'`
)

var errUnreplicated = errors.New("the wait for the synchronous standby was canceled")

// session is a connection and what it knows about the table. One goroutine uses it at a time.
type session struct {
	*pgx.Conn
	checked      time.Time
	rule         sqlsink.Rule // of the payload column
	unreplicated bool         // the server has stopped waiting for a standby
}

func connect(ctx context.Context, config *pgx.ConnConfig) (*session, error) {
	c := &session{}
	// If the wait for a standby is canceled, the commit succeeds with a warning. Its text is translated.
	config.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) {
		c.unreplicated = c.unreplicated || n.Routine == "SyncRepWaitForLSN"
	}
	var err error
	c.Conn, err = pgx.ConnectConfig(ctx, config)
	return c, err
}

// check finds what an INSERT would not report: a table that a crash empties, and a payload column that
// alters its values. It leaves a missing table or column to the INSERT.
func (c *session) check(ctx context.Context, o *Options) error {
	if time.Since(c.checked) < sqlsink.RecheckAfter {
		return nil
	}
	table := setup.QuoteTable(o.Table, `"`)
	var name, category string
	var modifier int
	switch err := c.QueryRow(ctx, findUnlogged, table).Scan(&name); {
	case err == nil && !o.AcceptLoss:
		return sqlsink.TableError(section, o.Table, "a crash or failover empties an unlogged table: "+
			"run ALTER TABLE %s SET LOGGED, or set accept_loss", setup.Quote(name, `"`))
	case err != nil && !errors.Is(err, pgx.ErrNoRows):
		return err
	}
	err := c.QueryRow(ctx, findType, table, o.PayloadColumn).Scan(&name, &category, &modifier)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil
	}
	if err != nil {
		return err
	}
	const header = 4 // a type modifier is the width plus this
	switch {
	case o.PayloadType == TypeBytea && category == "S":
		return sqlsink.TableError(section, o.Table, "the %s column %s would store bytea in hex notation: "+
			`set payload_type = "text"`, name, o.PayloadColumn)
	case name == "name" || name == "char":
		return sqlsink.TableError(section, o.Table, "the type %s of the column %s cuts values: use text",
			name, o.PayloadColumn)
	case o.PayloadType == TypeJSONB:
		c.rule = sqlsink.Parsed(false)
	case name == "bpchar" && modifier > header:
		c.rule = sqlsink.Fixed(modifier-header, sqlsink.Characters)
	case name == "varchar" && modifier > header:
		c.rule = sqlsink.Varying(modifier-header, sqlsink.Characters)
	default:
		c.rule = nil
	}
	c.checked = time.Now()
	return nil
}

// insert runs the INSERT for n rows, and returns nil once all of them are durable.
//
// A row that exists already may be from an attempt that stopped waiting for the standby, and a
// transaction that writes nothing does not wait. So a later write must be committed: the standby
// receives the log in order.
func (c *session) insert(ctx context.Context, sql string, n int, args []any) error {
	inserted, err := c.commit(ctx, sql, args...)
	if err != nil || inserted >= int64(n) {
		return err
	}
	var standbys bool
	if err := c.QueryRow(ctx, hasStandbys).Scan(&standbys); err != nil || !standbys {
		return err
	}
	_, err = c.commit(ctx, emptyWrite)
	if e, ok := errors.AsType[*pgconn.PgError](err); ok && e.Code == insufficientPrivilege {
		return &setup.ConfigError{Section: section, Err: fmt.Errorf("url: %s: grant the user EXECUTE on it, "+
			"so that a resent batch can wait for the standby", e.Message)}
	}
	return err
}

// commit runs one statement in a transaction whose commit waits, and returns the number of its rows.
func (c *session) commit(ctx context.Context, sql string, args ...any) (rows int64, err error) {
	var b pgx.Batch
	b.Queue(syncCommit)
	b.Queue(sql, args...).Exec(func(tag pgconn.CommandTag) error {
		rows = tag.RowsAffected()
		return nil
	})
	if err = c.SendBatch(ctx, &b).Close(); err == nil && c.unreplicated {
		err = errUnreplicated
	}
	return rows, err
}
