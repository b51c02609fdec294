package outboxrig

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/weir-agent/weir/internal/test/launch"
)

// schema has the tables of the manual, except that a payload may be NULL. Each event is also committed to truth.
const schema = `CREATE TABLE outbox (id bigserial PRIMARY KEY, aggregate text, type text, payload jsonb,
  created_at timestamptz NOT NULL DEFAULT now());
CREATE TABLE weir_leases (name text PRIMARY KEY, holder text NOT NULL, until timestamptz NOT NULL);
GRANT SELECT, DELETE ON outbox TO relay;
GRANT SELECT, INSERT, UPDATE, DELETE ON weir_leases TO relay;
CREATE TABLE versions (a int PRIMARY KEY, v int);
INSERT INTO versions SELECT generate_series(0, 19), 0;
CREATE TABLE truth (e text)`

// App is a database with an outbox, its relays and their endpoint.
type App struct {
	Cluster  *Cluster
	Database string
	Endpoint *Endpoint
	Relays   []*Relay

	weir, dir string
}

// NewApp creates a database. options are those of CREATE DATABASE, and weir is the binary. The caller must close the
// result, also after an error.
func (c *Cluster) NewApp(ctx context.Context, weir, database, options string) (a *App, err error) {
	a = &App{Cluster: c, Database: database, Endpoint: NewEndpoint(), weir: weir}
	a.dir, err = os.MkdirTemp("", "weir")
	if err != nil {
		return a, err
	}
	if _, err := c.Query(ctx, "postgres", "CREATE DATABASE "+database+" "+options); err != nil {
		return a, err
	}
	_, err = a.Query(ctx, schema)
	return a, err
}

// Query is like Cluster.Query.
func (a *App) Query(ctx context.Context, sql string) ([]string, error) {
	return a.Cluster.Query(ctx, a.Database, sql)
}

// Number returns the result of a query for one integer.
func (a *App) Number(ctx context.Context, sql string) (int, error) {
	values, err := a.Query(ctx, sql)
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(strings.Join(values, " "))
}

// Insert commits n events whose names begin with prefix. aggregate is an expression of their number i, from 1.
func (a *App) Insert(ctx context.Context, n int, prefix, aggregate string) error {
	_, err := a.Query(ctx, fmt.Sprintf(`WITH t AS (INSERT INTO truth SELECT '%[2]s' || generate_series(1, %[1]d))
		INSERT INTO outbox (aggregate, type, payload)
		SELECT %[3]s, 't', jsonb_build_object('e', '%[2]s' || i, 'a', %[3]s, 'v', nextval('outbox_id_seq'))
		FROM generate_series(1, %[1]d) i`, n, prefix, aggregate))
	return err
}

// AwaitRows waits until the outbox has n rows.
func (a *App) AwaitRows(ctx context.Context, n int) error {
	return Await(ctx, fmt.Sprintf("an outbox with %d rows", n), func() bool {
		rows, err := a.Number(ctx, "SELECT count(*) FROM outbox")
		return err == nil && rows == n
	})
}

// Await polls until isDone returns true. Its deadline only catches a hang.
func Await(ctx context.Context, what string, isDone func() bool) error {
	ctx, cancel := context.WithTimeout(ctx, launch.Timeout)
	defer cancel()
	poll := time.NewTicker(25 * time.Millisecond)
	defer poll.Stop()
	for !isDone() {
		select {
		case <-ctx.Done():
			return fmt.Errorf("wait for %s: %w", what, ctx.Err())
		case <-poll.C:
		}
	}
	return nil
}

// Close ends the relays and the endpoint, and removes their files.
func (a *App) Close() error {
	for _, r := range a.Relays {
		r.Close()
	}
	a.Endpoint.Close()
	return os.RemoveAll(a.dir)
}
