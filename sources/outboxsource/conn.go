//go:build !nopostgres

package outboxsource

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-agent/weir/internal/setting/pgurl"
)

const built = true

const (
	// queryTimeout is shorter than the stall watch's limit, so that a server which hangs shows as what it is.
	queryTimeout = 15 * time.Second
	// statementTimeout makes the server give up first, which saves the connection.
	statementTimeout = queryTimeout - time.Second
)

// The SQLSTATEs that the relay tells apart.
const (
	valueTooLong          = "22001"
	readOnlyTransaction   = "25006"
	insufficientPrivilege = "42501"
	outOfMemory           = "53200"
	queryCanceled         = "57014"
	lockNotAvailable      = "55P03"
	adminShutdown         = "57P01"
)

var (
	errNoAnswer = fmt.Errorf("the server has not answered for %v", queryTimeout)
	errLost     = errors.New("the connection is lost")
)

// TryLogin reads the password and the TLS files, as a connection would. It contacts no server.
func (o *Options) TryLogin() error {
	_, err := o.login().Config()
	return err
}

// database is the relay's one connection. Each query is one short transaction in the simple protocol, and leaves
// nothing in the session, so any pooler can carry it. One goroutine uses it.
type database struct {
	login    pgurl.Login
	preamble string
	conn     *pgconn.PgConn // nil until the first connect
	user     string         // of conn
	queries  atomic.Uint64

	dial pgconn.DialFunc // nil, except in tests
}

// preambleFor returns the statements that begin each transaction.
func preambleFor(lockTimeout time.Duration) string {
	return fmt.Sprintf(`SET TRANSACTION ISOLATION LEVEL READ COMMITTED; SELECT set_config('lock_timeout', '%d', true),
set_config('statement_timeout', '%d', true), %s;
`, lockTimeout.Milliseconds(), statementTimeout.Milliseconds(), applySettings())
}

// timeoutFor returns the timeout of a statement for that many rows. One for several can be repeated with fewer, so it
// leaves the time to renew the lease.
func timeoutFor(o *Options, rows int) time.Duration {
	if rows == 1 {
		return statementTimeout
	}
	return min(max(o.Lease/4, 2*slowStatement), 5*slowStatement)
}

// preambleResults is the number of statements in the preamble.
const preambleResults = 2

func (db *database) isOpen() bool { return db.conn != nil && !db.conn.IsClosed() }

func (db *database) connect(ctx context.Context) error {
	config, err := db.login.Config()
	if err != nil {
		return fmt.Errorf("%s.%w", section, err)
	}
	if db.dial != nil {
		config.DialFunc = db.dial
	}
	db.user = config.User
	db.conn, err = pgconn.ConnectConfig(ctx, &config.Config)
	if err != nil || db.conn.ParameterStatus("server_encoding") != "SQL_ASCII" {
		return err
	}
	// Such a database stores any bytes, and a query fails if it would send invalid UTF-8 to a client that asks for UTF-8.
	db.close()
	config.RuntimeParams["client_encoding"] = "SQL_ASCII"
	db.conn, err = pgconn.ConnectConfig(ctx, &config.Config)
	return err
}

func (db *database) close() {
	if db.conn == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
	defer cancel()
	_ = db.conn.Close(ctx) // the connection is being discarded
	db.conn = nil
}

// each runs statements, and passes each row of their results to visit, which must not keep the values. If visit fails,
// each closes the connection rather than receive the other rows. It returns the number of rows that a statement has
// deleted or updated, or else that the last one has selected.
func (db *database) each(ctx context.Context, sql string, visit func(values [][]byte) error) (int, error) {
	if !db.isOpen() {
		return 0, errLost
	}
	db.queries.Add(1)
	ctx, cancel := context.WithTimeoutCause(ctx, queryTimeout, errNoAnswer)
	defer cancel()
	results := db.conn.Exec(ctx, db.preamble+sql)
	var tag pgconn.CommandTag
	for n := 0; results.NextResult(); n++ {
		rows := results.ResultReader()
		for n >= preambleResults && visit != nil && rows.NextRow() {
			if err := visit(rows.Values()); err != nil {
				_ = db.conn.Conn().Close() // the connection is being discarded
				_, _ = rows.Close()
				_ = results.Close()
				db.close()
				return 0, err
			}
		}
		last, _ := rows.Close() // results.Close returns the same error
		if !tag.Delete() && !tag.Update() {
			tag = last
		}
	}
	if err := results.Close(); err != nil {
		_, isServers := errors.AsType[*pgconn.PgError](err)
		if !isServers && db.conn.IsClosed() {
			err = fmt.Errorf("%w: %w", errLost, err)
		}
		return 0, cmp.Or(context.Cause(ctx), err)
	}
	return int(tag.RowsAffected()), nil
}

// first returns the values of the first row, with null for NULL. It returns nil if there is no row.
func (db *database) first(ctx context.Context, sql string) (row []string, err error) {
	_, err = db.each(ctx, sql, func(values [][]byte) error {
		if row != nil {
			return nil
		}
		for _, value := range values {
			row = append(row, textOf(value))
		}
		return nil
	})
	return row, err
}

func textOf(value []byte) string {
	if value == nil {
		return null
	}
	return string(value)
}

// hasCode reports whether the server has sent err, with that SQLSTATE.
func hasCode(err error, code string) bool {
	e, isServers := errors.AsType[*pgconn.PgError](err)
	return isServers && e.Code == code
}

// isRefusal reports whether the server has refused one statement, and could run others.
func isRefusal(err error) bool {
	e, isServers := errors.AsType[*pgconn.PgError](err)
	return isServers && e.SeverityUnlocalized == "ERROR" && e.Code != readOnlyTransaction
}

// isTableLock reports whether a statement has waited in vain for its table, and not for a row. Only then does the error
// point at a place in the statement.
func isTableLock(err error) bool {
	e, isServers := errors.AsType[*pgconn.PgError](err)
	return isServers && e.Code == lockNotAvailable && e.Position > 0
}

// blamesRows reports whether a value may be why a query has failed: it cannot be converted, exceeds a limit, is damaged,
// or takes too long.
func blamesRows(err error) bool {
	e, isServers := errors.AsType[*pgconn.PgError](err)
	if !isServers {
		return false
	}
	class := e.Code[:min(len(e.Code), 2)]
	return class == "22" || class == "54" || class == "XX" || e.Code == outOfMemory || e.Code == queryCanceled
}
