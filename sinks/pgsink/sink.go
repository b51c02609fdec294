//go:build !nopostgres

package pgsink

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/setup"
)

// Built reports whether this build includes the sink.
const Built = true

const (
	// maxStatementBytes bounds the payload bytes in one statement. A batch's payloads form a single
	// array value, and the server limits a value to 1 GiB.
	maxStatementBytes = 256 << 20
	// closeTimeout bounds the time to close a connection gracefully.
	closeTimeout = time.Second
)

var errTimeout = errors.New("timed out waiting for a response")

// Sink is the PostgreSQL sink. It is safe for concurrent use.
type Sink struct {
	opts  Options
	sql   string
	conns *setup.Conns
	slots chan struct{} // semaphore for connections in use
	// wg counts running statements and closing connections. Statements are added under mu, and only
	// before closed is set.
	wg sync.WaitGroup

	mu     sync.Mutex
	idle   []*pgx.Conn // guarded by mu
	closed bool        // guarded by mu
}

var _ sinks.Sink = (*Sink)(nil)

// New validates o and the files it names, and returns the sink without connecting. The error lists
// every invalid option by its configuration key.
func New(o Options) (*Sink, error) {
	o, err := resolve(o)
	if err != nil {
		return nil, err
	}
	s := &Sink{
		opts: o, sql: statement(&o), conns: setup.NewConns(o.ConnectTimeout),
		slots: make(chan struct{}, o.Connections),
	}
	if _, err := s.connConfig(); err != nil {
		return nil, err
	}
	return s, nil
}

// Close closes every connection, so a Deliver in progress returns Retry. It may be called more than
// once.
func (s *Sink) Close() error {
	s.mu.Lock()
	s.closed = true
	idle := s.idle
	s.idle = nil
	s.mu.Unlock()
	for _, c := range idle {
		s.closeConn(context.Background(), c)
	}
	s.conns.Close()
	s.wg.Wait()
	return nil
}

// Deliver inserts the records of b with one statement. See sinks.Sink.
func (s *Sink) Deliver(ctx context.Context, b sinks.Batch) []sinks.Outcome {
	if len(b.Records) == 0 {
		return nil
	}
	out := make([]sinks.Outcome, len(b.Records))
	rows := s.rows(b.Records, out)
	o := sinks.Outcome{Verdict: sinks.Split, Reason: "the batch is larger than 256 MiB"}
	if rows.bytes <= maxStatementBytes || rows.n == 1 {
		o = outcomeOf(s.insert(ctx, rows))
	}
	for i := range out {
		if out[i].Verdict == sinks.Invalid {
			out[i] = o
		}
	}
	return out
}

// insert runs the statement for rows and returns nil once it is committed.
func (s *Sink) insert(parent context.Context, rows rows) error {
	if rows.n == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeoutCause(parent, s.opts.Timeout, errTimeout)
	defer cancel()
	err := s.insertOn(ctx, rows)
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx) // the client's own error text varies
	}
	return err
}

func (s *Sink) insertOn(ctx context.Context, rows rows) error {
	if err := ctx.Err(); err != nil {
		return err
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
	select {
	case s.slots <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { <-s.slots }()
	c, err := s.acquire(ctx)
	if err != nil {
		return err
	}
	_, err = c.Exec(ctx, s.sql, rows.args...)
	s.release(ctx, c, err)
	return err
}

// acquire returns an idle connection or opens a new one.
func (s *Sink) acquire(ctx context.Context) (*pgx.Conn, error) {
	s.mu.Lock()
	if n := len(s.idle); n > 0 {
		c := s.idle[n-1]
		s.idle = s.idle[:n-1]
		s.mu.Unlock()
		return c, nil
	}
	s.mu.Unlock()
	config, err := s.connConfig()
	if err != nil {
		return nil, err
	}
	return pgx.ConnectConfig(ctx, config)
}

// release returns c to the pool if its statement succeeded or only a row was rejected. After any
// other failure it closes c and all idle connections, because their server has probably gone down
// or become read-only.
func (s *Sink) release(ctx context.Context, c *pgx.Conn, err error) {
	var discard []*pgx.Conn
	s.mu.Lock()
	if s.closed || c.IsClosed() || err != nil && outcomeOf(err).Verdict != sinks.Reject {
		discard = append(s.idle, c)
		s.idle = nil
	} else {
		s.idle = append(s.idle, c)
	}
	s.mu.Unlock()
	for _, c := range discard {
		s.closeConn(ctx, c)
	}
}

// closeConn closes c in the background. Close waits for it to finish.
func (s *Sink) closeConn(ctx context.Context, c *pgx.Conn) {
	s.wg.Go(func() { // the caller is a running statement or Close, so this cannot race with Wait
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
		defer cancel()
		_ = c.Close(ctx) // the connection is being discarded
		<-c.PgConn().CleanupDone()
	})
}
