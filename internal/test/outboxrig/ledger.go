package outboxrig

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

const (
	writers    = 8
	aggregates = 20
)

// Writers is the application at work. Each transaction locks an aggregate, and then inserts its event. A tenth of the
// transactions roll back, and some commit long after later ones.
type Writers struct {
	RolledBack atomic.Int64

	app          *App
	longestPause time.Duration
	events       atomic.Int64
	stop         chan struct{}
	done         sync.WaitGroup
}

// Write starts the writers. They go on through a crash of the server, until Stop.
func (a *App) Write(ctx context.Context) *Writers { return a.WriteWithPauses(ctx, 60*time.Millisecond) }

// WriteWithPauses is like Write, but each writer pauses for up to longestPause after a transaction.
func (a *App) WriteWithPauses(ctx context.Context, longestPause time.Duration) *Writers {
	w := &Writers{app: a, longestPause: longestPause, stop: make(chan struct{})}
	for i := range uint64(writers) {
		w.done.Go(func() { w.write(ctx, rand.New(rand.NewPCG(i, 0))) })
	}
	return w
}

// Stop waits for the transactions that have begun.
func (w *Writers) Stop() {
	close(w.stop)
	w.done.Wait()
}

func (w *Writers) write(ctx context.Context, random *rand.Rand) {
	var conn *pgconn.PgConn
	for {
		if conn == nil {
			conn, _ = w.app.Cluster.Connect(ctx, w.app.Database) // the server may be down
		}
		if conn != nil && w.transact(ctx, conn, random) != nil {
			_ = conn.Close(ctx) // the server has crashed
			conn = nil
		}
		select {
		case <-time.After(time.Duration(random.Int64N(int64(w.longestPause)))):
			continue
		case <-w.stop:
		case <-ctx.Done():
		}
		if conn != nil {
			_ = conn.Close(ctx) // it has no transaction
		}
		return
	}
}

func (w *Writers) transact(ctx context.Context, conn *pgconn.PgConn, random *rand.Rand) error {
	luck := random.Float64()
	end := "COMMIT"
	switch {
	case luck < 0.02:
		end = fmt.Sprintf("SELECT pg_sleep(%.2f); COMMIT", random.Float64()/2)
	case luck > 0.9:
		end = "ROLLBACK"
		w.RolledBack.Add(1)
	}
	return conn.Exec(ctx, fmt.Sprintf(`BEGIN;
		WITH n AS (UPDATE versions SET v = v + 1 WHERE a = %[1]d RETURNING v), t AS (INSERT INTO truth VALUES ('w%[2]d'))
		INSERT INTO outbox (aggregate, type, payload)
		SELECT %[1]d, 't', jsonb_build_object('e', 'w%[2]d', 'a', %[1]d, 'v', v) FROM n;
		%[3]s`, random.IntN(aggregates), w.events.Add(1), end)).Close()
}

// AwaitArrivals waits until the endpoint has accepted n more requests.
func (a *App) AwaitArrivals(ctx context.Context, n int) error {
	goal := len(a.Endpoint.Accepted()) + n
	return Await(ctx, fmt.Sprintf("%d more arrivals", n), func() bool { return len(a.Endpoint.Accepted()) >= goal })
}

// Ledger compares the committed events with what the endpoint has accepted.
type Ledger struct {
	Events, Duplicates int
	// These are all 0 if the guarantees have held.
	Lost       int
	Phantom    int // arrived, but were not committed
	OutOfOrder int // first arrived after a later event of their aggregate
	TwoIDs     int // arrived again with another id
	SharedIDs  int // arrived with the id of another event
}

// Holds reports whether there were events, and the guarantees have held for them.
func (l Ledger) Holds() bool {
	return l.Events > 0 && l == Ledger{Events: l.Events, Duplicates: l.Duplicates}
}

func (l Ledger) String() string {
	return fmt.Sprintf("%d committed, %d lost, %d not committed but sent, %d out of order, %d under two ids, %d under "+
		"another's id, %d duplicates", l.Events, l.Lost, l.Phantom, l.OutOfOrder, l.TwoIDs, l.SharedIDs, l.Duplicates)
}

// Settle waits until the outbox is empty, and returns the ledger.
func (a *App) Settle(ctx context.Context) (Ledger, error) {
	if err := a.AwaitRows(ctx, 0); err != nil {
		return Ledger{}, err
	}
	committed, err := a.Query(ctx, "SELECT e FROM truth")
	return Compare(committed, a.Endpoint.Accepted()), err
}

// Compare returns the ledger for the names of the committed events and the accepted requests.
func Compare(committed []string, accepted []Request) Ledger {
	l := Ledger{Events: len(committed)}
	idOf := map[string]string{}
	isUsed := map[string]bool{}
	latest := map[int]int{}
	for _, r := range accepted {
		if id, isDuplicate := idOf[r.Event]; isDuplicate {
			l.Duplicates++
			if id != r.ID {
				l.TwoIDs++
			}
			continue
		}
		if isUsed[r.ID] {
			l.SharedIDs++
		}
		if r.Version < latest[r.Aggregate] {
			l.OutOfOrder++
		}
		idOf[r.Event] = r.ID
		isUsed[r.ID] = true
		latest[r.Aggregate] = max(latest[r.Aggregate], r.Version)
	}
	for _, event := range committed {
		if _, hasArrived := idOf[event]; !hasArrived {
			l.Lost++
		}
		delete(idOf, event)
	}
	l.Phantom = len(idOf)
	return l
}

// Endure starts two relays and the writers, and inflicts the faults in turn, with traffic in between. The endpoint
// fails one request in 200. before is called before each fault.
func (a *App) Endure(ctx context.Context, s Settings, faults []Fault, before func(Fault)) (Ledger, *Writers, error) {
	var requests atomic.Int64
	a.Endpoint.Answer(func(Request) int {
		if requests.Add(1)%200 == 0 {
			return http.StatusInternalServerError
		}
		return http.StatusOK
	})
	for range 2 {
		if _, err := a.StartRelay(s); err != nil {
			return Ledger{}, nil, err
		}
	}
	w := a.Write(ctx)
	err := a.inflictAll(ctx, faults, before)
	w.Stop()
	if err != nil {
		return Ledger{}, w, err
	}
	l, err := a.Settle(ctx)
	return l, w, err
}

func (a *App) inflictAll(ctx context.Context, faults []Fault, before func(Fault)) error {
	for _, f := range faults {
		if err := a.awaitSteadyState(ctx); err != nil {
			return err
		}
		before(f)
		if err := a.Inflict(ctx, f); err != nil {
			return fmt.Errorf("%s: %w", f, err)
		}
	}
	return a.awaitSteadyState(ctx)
}

// awaitSteadyState waits until a relay has sent the backlog of the last fault, and further events.
func (a *App) awaitSteadyState(ctx context.Context) error {
	const few = 100
	if err := a.AwaitArrivals(ctx, few); err != nil {
		return err
	}
	err := Await(ctx, "the end of the backlog", func() bool {
		rows, err := a.Number(ctx, "SELECT count(*) FROM outbox")
		return err == nil && rows < few
	})
	if err != nil {
		return err
	}
	return a.AwaitArrivals(ctx, few)
}
