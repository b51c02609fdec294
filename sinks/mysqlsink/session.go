//go:build !nomysql

package mysqlsink

import (
	"bytes"
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/weir-agent/weir/sinks/internal/sqlsink"
	"github.com/weir-agent/weir/sinks/setup"
)

// charset is the character set of every session. The client escapes values byte by byte, which is
// wrong in sets such as GBK, where a backslash can be the second half of a character.
const charset = "utf8mb4"

// driverConn lists what database/sql uses of the client's connection.
type driverConn interface {
	driver.Conn
	driver.ConnPrepareContext
	driver.ExecerContext
	driver.QueryerContext
	driver.NamedValueChecker
	driver.SessionResetter
	driver.Validator
}

// session is a connection and what it knows about the table. One goroutine uses it at a time.
type session struct {
	driverConn
	socket  net.Conn
	checked time.Time
	rule    sqlsink.Rule // of the payload column
}

// inspector finds the problems that an INSERT would not report.
type inspector struct {
	*sql.Conn
	opts  *Options
	where string // selects the table in information_schema
	args  []any
}

// inspect checks the session, the server and the table, and returns the rule of the payload column. It
// returns sql.ErrNoRows if the table or the column is missing.
func inspect(ctx context.Context, c *sql.Conn, o *Options) (sqlsink.Rule, error) {
	in := inspector{c, o, "TABLE_SCHEMA=DATABASE() AND TABLE_NAME=?", []any{o.Table}}
	if database, table, ok := strings.Cut(o.Table, "."); ok {
		in.where, in.args = "TABLE_SCHEMA=? AND TABLE_NAME=?", []any{database, table}
	}
	for _, check := range []func(context.Context) error{in.server, in.engine, in.key} {
		if err := check(ctx); err != nil {
			return nil, err
		}
	}
	return in.payload(ctx)
}

func (in *inspector) server(ctx context.Context) error {
	rows, err := in.QueryContext(ctx, "SHOW VARIABLES WHERE Variable_name IN "+
		"('character_set_client','character_set_connection','innodb_flush_log_at_trx_commit','wsrep_on')")
	if err != nil {
		return err
	}
	defer rows.Close()
	values := map[string]string{}
	for rows.Next() {
		var name, value string
		if err := rows.Scan(&name, &value); err != nil {
			return err
		}
		if values[name] = value; strings.HasPrefix(name, "character_set") && value != charset {
			return &setup.ConfigError{Section: section, Err: fmt.Errorf("url: %s is %s in spite of SET NAMES: "+
				"let the server or proxy use %s", name, value, charset)}
		}
	}
	// In a Galera cluster, the other nodes have the commit.
	if values["innodb_flush_log_at_trx_commit"] == "0" && values["wsrep_on"] != "ON" && !in.opts.AcceptLoss {
		return &setup.ConfigError{Section: section, Err: errors.New("url: a crash of this server loses commits: " +
			"run SET GLOBAL innodb_flush_log_at_trx_commit = 1, or set accept_loss")}
	}
	return rows.Err()
}

func (in *inspector) engine(ctx context.Context) error {
	var engine, transactions string
	err := in.QueryRowContext(ctx, "SELECT COALESCE(ENGINE,'view') FROM information_schema.TABLES WHERE "+in.where,
		in.args...).Scan(&engine)
	if err != nil {
		return err
	}
	err = in.QueryRowContext(ctx, "SELECT COALESCE(TRANSACTIONS,'') FROM information_schema.ENGINES WHERE ENGINE=?",
		engine).Scan(&transactions)
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return err
	}
	if transactions != "YES" {
		return in.fault("its engine %s has no transactions, so rows could be lost: use InnoDB", engine)
	}
	return nil
}

func (in *inspector) key(ctx context.Context) error {
	var keys, nullable int
	id := in.opts.IDColumn
	err := in.QueryRowContext(ctx, "SELECT COUNT(*), COALESCE(SUM(n),0) FROM "+
		"(SELECT MAX(NULLABLE='YES') AS n FROM information_schema.STATISTICS WHERE "+in.where+" AND NON_UNIQUE=0 "+
		"GROUP BY INDEX_NAME HAVING COUNT(*)=1 AND MAX(COLUMN_NAME)=? AND MAX(SUB_PART) IS NULL) AS k",
		append(in.args, id)...).Scan(&keys, &nullable)
	switch {
	case err != nil:
		return err
	case keys == 0:
		return in.fault("the column %s has no unique key of its own, so duplicates would be stored", id)
	case nullable > 0: // see statement
		return in.fault("the column %s must be NOT NULL, or a conflict on another key could lose rows", id)
	}
	return nil
}

func (in *inspector) payload(ctx context.Context) (sqlsink.Rule, error) {
	var kind, set string
	var width int
	column := in.opts.PayloadColumn
	err := in.QueryRowContext(ctx, "SELECT DATA_TYPE, COALESCE(CHARACTER_SET_NAME,''), "+
		"LEAST(COALESCE(CHARACTER_MAXIMUM_LENGTH,0),2147483647) FROM information_schema.COLUMNS WHERE "+in.where+
		" AND COLUMN_NAME=?", append(in.args, column)...).Scan(&kind, &set, &width)
	raw := in.opts.PayloadType == TypeBlob
	length := sqlsink.Characters
	if raw && !strings.HasPrefix(set, "utf8") {
		length = sqlsink.Bytes
	}
	switch {
	case err != nil:
		return nil, err
	case raw && (set == "ucs2" || set == "utf32" || strings.HasPrefix(set, "utf16")):
		return nil, in.fault(`the column %s would read bytes as %s: set payload_type = "text"`, column, set)
	case kind == "varbinary" || strings.HasSuffix(kind, "blob"):
		return nil, nil
	case kind == "binary":
		return sqlsink.Fixed(width, sqlsink.Bytes), nil
	case kind == "varchar":
		return sqlsink.Varying(width, length), nil
	case strings.HasSuffix(kind, "text"):
		return sqlsink.Varying(width, sqlsink.Bytes), nil
	case kind == "json": // MariaDB's json is longtext
		return sqlsink.Parsed(true), nil
	case kind == "char":
		return func(payload []byte) string {
			if bytes.HasSuffix(payload, []byte(" ")) {
				return "the record ends in a space, which a char column drops"
			}
			return sqlsink.Varying(width, length)(payload)
		}, nil
	}
	return nil, in.fault("the type %s of the column %s converts values: use longblob or longtext", kind, column)
}

func (in *inspector) fault(format string, args ...any) error {
	return sqlsink.TableError(section, in.opts.Table, format, args...)
}
