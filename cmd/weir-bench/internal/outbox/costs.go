package outbox

import (
	"fmt"
	"io/fs"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/weir-agent/weir/cmd/weir-bench/internal/proc"
	"github.com/weir-agent/weir/internal/test/outboxrig"
)

const (
	bodyBytes = 200
	mebibyte  = 1 << 20
)

var discarding = outboxrig.Settings{Source: withDefaults.Source, Drain: "\n", Sinks: "[sink]\ntype = 'discard'"}

func (t *trial) startRelaying(s outboxrig.Settings) (*outboxrig.Relay, error) {
	r, err := t.StartRelay(s)
	if err != nil {
		return nil, err
	}
	return r, r.AwaitRole(t.ctx, "relaying")
}

// fill inserts rows whose bodies have bodyBytes.
func (t *trial) fill(rows int) error {
	_, err := t.Query(t.ctx, fmt.Sprintf(`INSERT INTO outbox (aggregate, type, payload)
		SELECT i %% 1000, 't', jsonb_build_object('e', lpad(i::text, %d, 'x')) FROM generate_series(1, %d) i`,
		bodyBytes-len(`{"e": ""}`), rows))
	if err == nil {
		_, err = t.Query(t.ctx, "CHECKPOINT")
	}
	return err
}

func (t *trial) latency() error {
	if _, err := t.startRelaying(withDefaults); err != nil {
		return err
	}
	conn, err := t.Cluster.Connect(t.ctx, t.Database)
	if err != nil {
		return err
	}
	defer conn.Close(t.ctx)
	var committed []time.Time
	for end := time.Now().Add(t.Duration); time.Now().Before(end); {
		sql := fmt.Sprintf(`INSERT INTO outbox (aggregate, payload) VALUES (%[1]d, '{"v": %[1]d}')`, len(committed))
		committed = append(committed, time.Now())
		if err := conn.Exec(t.ctx, sql).Close(); err != nil {
			return err
		}
		time.Sleep(time.Duration(rand.ExpFloat64() * float64(50*time.Millisecond)))
	}
	if err := t.AwaitRows(t.ctx, 0); err != nil {
		return err
	}
	var millis []float64
	for _, r := range t.Endpoint.Accepted() {
		millis = append(millis, r.At.Sub(committed[r.Version]).Seconds()*1000)
	}
	slices.Sort(millis)
	t.atMost("commit to endpoint, median", millis[len(millis)/2], 12, " ms")
	t.atMost("commit to endpoint, 99th percentile", millis[len(millis)*99/100], 200, " ms")
	return nil
}

// queryRate returns the transactions a second that the server counts for the database.
func (t *trial) queryRate() (float64, error) {
	count := func() (n float64, err error) {
		values, err := t.Cluster.Query(t.ctx, "postgres",
			"SELECT xact_commit + xact_rollback FROM pg_stat_database WHERE datname = '"+t.Database+"'")
		if err == nil {
			_, err = fmt.Sscan(strings.Join(values, ""), &n)
		}
		return n, err
	}
	if err := t.pause(2 * time.Second); err != nil { // a session reports its counts once a second
		return 0, err
	}
	before, err := count()
	if err == nil {
		err = t.pause(t.Duration)
	}
	if err != nil {
		return 0, err
	}
	after, err := count()
	return (after - before) / t.Duration.Seconds(), err
}

func (t *trial) idle() error {
	r, err := t.startRelaying(withDefaults)
	if err != nil {
		return err
	}
	rate, err := t.queryRate()
	if err != nil {
		return err
	}
	t.atMost("queries a second, idle", rate, 11, "")
	if _, err := t.Query(t.ctx, "UPDATE weir_leases SET holder = 'another', until = 'infinity' "+
		"WHERE name = 'public.outbox'"); err != nil {
		return err
	}
	if err := r.AwaitRole(t.ctx, "standby"); err != nil {
		return err
	}
	rate, err = t.queryRate()
	t.atMost("queries a second, standby", rate, 1.5, "")
	return err
}

// serverCPU returns the CPU time of the server's process for the relay's connection.
func (t *trial) serverCPU() (time.Duration, error) {
	pid, err := t.Number(t.ctx, "SELECT pid FROM pg_stat_activity WHERE usename = 'relay'")
	if err != nil {
		return 0, err
	}
	usage, err := proc.UsageOf(pid)
	return usage.CPU, err
}

func (t *trial) backlog() error {
	if err := t.fill(t.Rows); err != nil {
		return err
	}
	loop, err := t.timePlainLoop()
	if err == nil {
		_, err = t.Query(t.ctx, "TRUNCATE outbox")
	}
	if err == nil {
		err = t.fill(t.Rows)
	}
	if err != nil {
		return err
	}
	r, err := t.StartRelay(discarding)
	if err != nil {
		return err
	}
	began := time.Now()
	err = outboxrig.Await(t.ctx, "the backlog", func() bool { return r.State(t.ctx).FinishedRows == t.Rows })
	if err != nil {
		return err
	}
	took := time.Since(began)
	own, err := proc.UsageOf(r.PID())
	if err != nil {
		return err
	}
	server, err := t.serverCPU()
	rows := float64(t.Rows)
	t.note("rows a second, plain loop", "%.0f", rows/loop.Seconds())
	t.note("rows a second, to a discarding sink", "%.0f", rows/took.Seconds())
	t.atLeast("share of the plain loop's rate", 100*loop.Seconds()/took.Seconds(), 40, "%")
	t.atLeast("rows a CPU-second, weir", rows/own.CPU.Seconds(), 40_000, "")
	t.atLeast("rows a CPU-second, server", rows/server.Seconds(), 80_000, "")
	return err
}

// timePlainLoop empties the table by selecting and deleting 1,000 rows at a time.
func (t *trial) timePlainLoop() (time.Duration, error) {
	conn, err := t.Cluster.Connect(t.ctx, t.Database)
	if err != nil {
		return 0, err
	}
	defer conn.Close(t.ctx)
	began := time.Now()
	for {
		results, err := conn.Exec(t.ctx, "SELECT * FROM outbox ORDER BY id LIMIT 1000").ReadAll()
		if err != nil || len(results[0].Rows) == 0 {
			return time.Since(began), err
		}
		var ids []string
		for _, row := range results[0].Rows {
			ids = append(ids, string(row[0]))
		}
		if err := conn.Exec(t.ctx, "DELETE FROM outbox WHERE id = ANY ('{"+strings.Join(ids, ",")+"}')").Close(); err != nil {
			return 0, err
		}
	}
}

func (t *trial) outage() error {
	t.Endpoint.AnswerAll(http.StatusServiceUnavailable)
	if err := t.fill(t.Rows); err != nil {
		return err
	}
	r, err := t.StartRelay(withDefaults)
	if err != nil {
		return err
	}
	err = outboxrig.Await(t.ctx, "max_rows", func() bool {
		state := r.State(t.ctx)
		return state.Limit != "" || state.ReadRows >= t.Rows
	})
	if err != nil {
		return err
	}
	rate, err := t.queryRate()
	if err != nil {
		return err
	}
	usage, err := proc.UsageOf(r.PID())
	t.atMost("queries a second, outage", rate, 1, "")
	t.atMost("peak memory, outage", float64(usage.PeakRSS)/mebibyte, 200, " MiB")
	t.atMost("data directory, outage", float64(sizeOf(r.Data))/mebibyte, 64, " MiB")
	return err
}

func sizeOf(dir string) (size int64) {
	_ = filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error { // a file may vanish meanwhile
		if err != nil {
			return nil
		}
		if info, err := entry.Info(); err == nil {
			size += info.Size()
		}
		return nil
	})
	return size
}

// snapshot keeps a transaction open, so that each poll must pass the rows that were deleted since.
func (t *trial) snapshot() error {
	conn, err := t.Cluster.Connect(t.ctx, t.Database)
	if err != nil {
		return err
	}
	defer conn.Close(t.ctx)
	if err := conn.Exec(t.ctx, "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT FROM outbox").Close(); err != nil {
		return err
	}
	if err := t.fill(t.Rows / 2); err != nil {
		return err
	}
	if _, err := t.Query(t.ctx, "DELETE FROM outbox"); err != nil {
		return err
	}
	r, err := t.startRelaying(discarding)
	if err != nil {
		return err
	}
	before, err := t.serverCPU()
	if err == nil {
		err = t.pause(t.Duration)
	}
	if err != nil {
		return err
	}
	after, err := t.serverCPU()
	t.note("poll past pinned dead rows", "%.0f ms", r.State(t.ctx).PollSeconds*1000)
	t.atMost("server's share of a core for that", 100*(after-before).Seconds()/t.Duration.Seconds(), 20, "%")
	return err
}

// held lets one aggregate fail, so that each poll must pass its rows.
func (t *trial) held() error {
	const failing = 99
	t.Endpoint.Answer(func(r outboxrig.Request) int {
		if r.Aggregate == failing {
			return http.StatusInternalServerError
		}
		return http.StatusOK
	})
	err := t.Insert(t.ctx, t.Rows/25, "stuck", fmt.Sprint(failing))
	if err == nil {
		err = t.Insert(t.ctx, 100, "other", "i % 20")
	}
	if err != nil {
		return err
	}
	r, err := t.StartRelay(withDefaults)
	if err != nil {
		return err
	}
	began := time.Now()
	if err := t.AwaitRows(t.ctx, t.Rows/25); err != nil {
		return err
	}
	t.note("until other aggregates pass a failing one", "%.1f s", time.Since(began).Seconds())
	const samples = 21
	var millis []float64
	for range samples {
		if err := t.pause(t.Duration / samples); err != nil {
			return err
		}
		millis = append(millis, r.State(t.ctx).PollSeconds*1000)
	}
	slices.Sort(millis)
	t.atMost("poll past its rows, median", millis[samples/2], 20, " ms")
	return nil
}
