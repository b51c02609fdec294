//go:build !nomysql

package mysqlsink

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/go-sql-driver/mysql"

	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/setup"
)

// Built reports whether this build includes the sink.
const Built = true

var errTimeout = errors.New("timed out waiting for a response")

// Sink is the MySQL sink. It is safe for concurrent use.
type Sink struct {
	opts  Options
	conns *setup.Conns
	db    *sql.DB
	// tableChecked is set if checkTable has succeeded since the last failure.
	tableChecked atomic.Bool

	mu     sync.Mutex
	closed bool           // guarded by mu
	wg     sync.WaitGroup // running inserts; incremented under mu, and only before closed is set
}

var _ sinks.Sink = (*Sink)(nil)

// New validates o and the files it names, and returns the sink without connecting. The error lists
// every invalid option by its configuration key.
func New(o Options) (*Sink, error) {
	o, err := resolve(o)
	if err != nil {
		return nil, err
	}
	s := &Sink{opts: o, conns: setup.NewConns(o.ConnectTimeout)}
	if _, err := s.newConnector(); err != nil {
		return nil, err
	}
	s.db = sql.OpenDB(connector{s})
	s.db.SetMaxOpenConns(o.Connections)
	s.db.SetMaxIdleConns(o.Connections)
	return s, nil
}

// connector opens connections, rereading the password and TLS files each time.
type connector struct{ s *Sink }

// Connect implements driver.Connector.
func (c connector) Connect(ctx context.Context) (driver.Conn, error) {
	inner, err := c.s.newConnector()
	if err != nil {
		return nil, err
	}
	return inner.Connect(ctx)
}

// Driver implements driver.Connector.
func (c connector) Driver() driver.Driver { return mysql.MySQLDriver{} }

// newConnector reads the password and TLS files and returns a connector that uses them.
func (s *Sink) newConnector() (driver.Connector, error) {
	o := &s.opts
	configErr := func(format string, args ...any) error {
		return &setup.ConfigError{Section: section, Err: fmt.Errorf(format, args...)}
	}
	password, err := o.password().Read()
	if err != nil {
		return nil, configErr("password_file: %w", err)
	}
	u, err := url.Parse(o.URL)
	if err != nil {
		return nil, configErr("url: is not a URL")
	}
	c := mysql.NewConfig()
	c.User, c.Passwd, c.DBName = u.User.Username(), password, strings.TrimPrefix(u.Path, "/")
	c.Net, c.Addr = "tcp", u.Host
	if path := u.Query().Get("socket"); path != "" {
		c.Net, c.Addr = "unix", path
	}
	c.DialFunc, c.Logger = s.conns.Dial, &mysql.NopLogger{}
	// Interpolation needs only one round trip per batch. MaxAllowedPacket 0 makes the client fetch
	// the server's limit and enforce it.
	c.InterpolateParams, c.MaxAllowedPacket = true, 0
	c.RejectReadOnly = true // reconnect after a failover to find the writable server
	// Without strict mode, the server silently alters values to make them fit.
	c.Params = map[string]string{"sql_mode": "'STRICT_ALL_TABLES'", "time_zone": "'+00:00'"}
	c.Params["autocommit"] = "1" // if the server's default is 0, no INSERT would ever be committed
	if o.TLS == TLSVerify || o.TLS == TLSPreferred && o.tlsFiles().Set() {
		if c.TLS, err = o.tlsFiles().Config(); err != nil {
			return nil, configErr("%w", err)
		}
	} else if o.TLS == TLSPreferred {
		c.TLSConfig = "preferred"
	}
	inner, err := mysql.NewConnector(c)
	if err != nil {
		return nil, configErr("url: %w", err)
	}
	return inner, nil
}

// Close closes every connection, so a Deliver in progress returns Retry. It may be called more than
// once.
func (s *Sink) Close() error {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.conns.Close()
	s.wg.Wait()
	_ = s.db.Close() // the connections are already closed
	return nil
}

// Deliver inserts the records of b with one statement. See sinks.Sink.
func (s *Sink) Deliver(ctx context.Context, b sinks.Batch) []sinks.Outcome {
	if len(b.Records) == 0 {
		return nil
	}
	out := make([]sinks.Outcome, len(b.Records))
	args, n := s.rows(b.Records, out)
	o := outcomeOf(s.insert(ctx, args, n))
	if o.Verdict == sinks.Split && n == 1 {
		o.Verdict, o.Isolated = sinks.Reject, true // the record alone exceeds max_allowed_packet
	}
	if o.Verdict != sinks.Delivered && o.Verdict != sinks.Reject {
		s.tableChecked.Store(false) // the next attempt may reach a different server
	}
	for i := range out {
		if out[i].Verdict == sinks.Invalid {
			out[i] = o
		}
	}
	return out
}

// insert runs the statement for n rows and returns nil once it is committed.
func (s *Sink) insert(parent context.Context, args []any, n int) error {
	if n == 0 {
		return nil
	}
	s.mu.Lock()
	closed := s.closed
	if !closed {
		s.wg.Add(1)
	}
	s.mu.Unlock()
	if closed {
		return setup.ErrClosed
	}
	defer s.wg.Done()
	ctx, cancel := context.WithTimeoutCause(parent, s.opts.Timeout, errTimeout)
	defer cancel()
	err := s.checkTable(ctx)
	if err == nil {
		_, err = s.db.ExecContext(ctx, statement(&s.opts, n), args...)
	}
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx) // the client's own error text varies
	}
	return err
}

// checkTable detects problems that an INSERT would not report. A non-transactional engine or a
// nullable id can lose rows, and a missing unique key on the id lets duplicates in.
func (s *Sink) checkTable(ctx context.Context) error {
	if s.tableChecked.Load() {
		return nil
	}
	where, args := "TABLE_SCHEMA=DATABASE() AND TABLE_NAME=?", []any{s.opts.Table}
	if database, table, ok := strings.Cut(s.opts.Table, "."); ok {
		where, args = "TABLE_SCHEMA=? AND TABLE_NAME=?", []any{database, table}
	}
	var engine string
	err := s.db.QueryRowContext(ctx, "SELECT COALESCE(ENGINE,'view') FROM information_schema.TABLES WHERE "+where,
		args...).Scan(&engine)
	if errors.Is(err, sql.ErrNoRows) {
		return nil // the INSERT will fail with a better message
	}
	if err != nil {
		return err
	}
	var transactions string
	err = s.db.QueryRowContext(ctx, "SELECT COALESCE(TRANSACTIONS,'') FROM information_schema.ENGINES WHERE ENGINE=?",
		engine).Scan(&transactions)
	if err != nil && !errors.Is(err, sql.ErrNoRows) {
		return err
	}
	if transactions != "YES" {
		return s.tableError("its engine %s has no transactions, so rows could be lost: use InnoDB", engine)
	}
	var keys, nullable int
	err = s.db.QueryRowContext(ctx,
		"SELECT COUNT(*), COALESCE(SUM(n),0) FROM "+
			"(SELECT MAX(NULLABLE='YES') AS n FROM information_schema.STATISTICS WHERE "+
			where+" AND NON_UNIQUE=0 GROUP BY INDEX_NAME HAVING COUNT(*)=1 AND MAX(COLUMN_NAME)=? AND MAX(SUB_PART) "+
			"IS NULL) AS k",
		append(args, s.opts.IDColumn)...).Scan(&keys, &nullable)
	if err != nil {
		return err
	}
	if keys == 0 {
		return s.tableError("the column %s has no unique key of its own, so duplicates would be stored",
			s.opts.IDColumn)
	}
	if nullable > 0 { // see statement
		return s.tableError("the column %s must be NOT NULL, or a conflict on another key could lose rows",
			s.opts.IDColumn)
	}
	s.tableChecked.Store(true)
	return nil
}

func (s *Sink) tableError(format string, args ...any) error {
	return &setup.ConfigError{Section: section, Err: fmt.Errorf("table: %s: "+format,
		append([]any{s.opts.Table}, args...)...)}
}
