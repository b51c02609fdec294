//go:build servers

package destinations

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/internal/test/clickhousetest"
	"github.com/weir-agent/weir/internal/test/kafkatest"
	"github.com/weir-agent/weir/internal/test/ledger"
	"github.com/weir-agent/weir/internal/test/mysqltest"
	"github.com/weir-agent/weir/internal/test/natstest"
	"github.com/weir-agent/weir/internal/test/pgtest"
	"github.com/weir-agent/weir/internal/test/seedtest"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// engine is the destination server for sinkLedger.
type engine struct {
	config string // the sink's configuration sections
	// keepsDuplicates is set if the server stores redelivered records, so readers must deduplicate
	// by id.
	keepsDuplicates bool
	dropsIDs        bool // the stored form has no ids
	binary          bool // the stored form takes any bytes
	// rounds is the number of times weir is killed; the server is killed half as often. Zero means
	// sinkRounds.
	rounds int
	kill   func()
	start  func()
	all    func() []sinktest.Stored // every stored record, including duplicates
}

const sinkRounds = 12

// sinkLedger kills weir and the server at random moments under load. Every acked record must end up
// in the server, exactly once if the server deduplicates.
func sinkLedger(t *testing.T, e engine) {
	t.Helper()
	rng := seedtest.Rand(t)
	moment := func() {
		<-time.NewTimer(time.Duration(rng.IntN(80_000)) * time.Microsecond).C
	}
	dir := filepath.Join(t.TempDir(), "data")
	file := filepath.Join(t.TempDir(), "weir.toml")
	a := &weirtest.Feeder{Mix: ledger.Mix{Text: !e.binary, Largest: 64 << 10, LargeOneIn: 50}}
	rounds := cmp.Or(e.rounds, sinkRounds)
	rounds = testtier.Size(rounds/2, rounds)
	layouts := weirtest.NewLayouts(t, rounds)
	for round := range rounds {
		weirtest.WriteFile(t, file, layouts.Section(round)+weirtest.SinkDrain+e.config)
		p := weirtest.Start(t, dir, "--config", file)
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		wg.Go(func() { a.Produce(ctx, filepath.Join(dir, "weir.sock")) })
		a.Await(t, 10+rng.IntN(40))
		moment()
		if round%2 == 0 {
			e.kill()
			moment()
			e.start()
			moment()
		}
		p.Kill()
		cancel()
		wg.Wait()
	}
	p := weirtest.Start(t, dir, "--config", file)
	weirtest.AwaitEmpty(t, dir)
	if code := p.Stop(); code != 0 {
		t.Errorf("exit status %d\n%s", code, p.Log)
	}
	var arrived ledger.Arrived
	for _, r := range e.all() {
		if r.ID == "" && !e.dropsIDs {
			t.Fatalf("%q is stored without an id", ledger.NameOf(r.Payload))
		}
		arrived.Deliver(r.Payload, ledger.Delivery{ID: r.ID})
	}
	got := weirtest.Verify(t, &a.Sent, &arrived, 10*rounds, "--data-dir", dir, "--config", file)
	if got.Duplicates > 0 && !e.keepsDuplicates {
		t.Errorf("%d records are stored more than once", got.Duplicates)
	}
}

func TestLedgerOfKafka(t *testing.T) {
	t.Parallel()
	server := kafkatest.Start(t, kafkatest.Config{})
	server.AddTopic("records", 3)
	sinkLedger(t, engine{
		config: "[sink]\ntype = \"kafka\"\n[sink.kafka]\nbrokers = \"" + server.Address +
			"\"\ntopic = \"records\"\npartition = \"id\"\n",
		binary:          true,
		keepsDuplicates: true, // producer sequence numbers do not survive a restart
		rounds:          4,    // each start of the server takes as much CPU as the rest of the test
		kill:            server.Kill, start: server.Restart,
		all: func() []sinktest.Stored { return server.Stored("records") },
	})
}

func TestLedgerOfNATS(t *testing.T) {
	t.Parallel()
	server := natstest.Start(t, "")
	js := natstest.Connect(t, server.URL())
	natstest.AddStream(t, js, jetstream.StreamConfig{Name: "S", Subjects: []string{"s.>"}, Duplicates: time.Hour})
	sinkLedger(t, engine{
		config: "[sink]\ntype = \"nats\"\n[sink.nats]\nurl = \"" + server.URL() + "\"\nsubject = \"s.{shard}\"\n",
		binary: true,
		kill:   server.Kill, start: server.Run,
		all: func() []sinktest.Stored { return natstest.Stored(t, js, "S") },
	})
}

func TestLedgerOfPostgres(t *testing.T) {
	t.Parallel()
	server := pgtest.Start(t, "")
	server.Exec("CREATE TABLE weir_records (record_id text PRIMARY KEY, payload text NOT NULL)")
	sinkLedger(t, engine{
		config: "[sink]\ntype = \"postgres\"\n[sink.postgres]\nurl = \"" + server.URL("weir") +
			"\"\npassword_file = \"" + pgtest.PasswordFile(t) + "\"\npayload_type = \"text\"\n",
		kill: server.Kill, start: server.Restart,
		all: server.Stored,
	})
}

func TestLedgerOfMySQL(t *testing.T) {
	t.Parallel()
	server := mysqltest.Start(t)
	server.Exec("CREATE TABLE weir_records (record_id varchar(71) PRIMARY KEY, payload longtext NOT NULL)")
	sinkLedger(t, engine{
		config: "[sink]\ntype = \"mysql\"\n[sink.mysql]\nurl = \"" + server.URL("weir") +
			"\"\npassword_file = \"" + mysqltest.PasswordFile(t) + "\"\npayload_type = \"text\"\n",
		kill: server.Kill, start: server.Restart,
		all: server.Stored,
	})
}

func TestLedgerOfClickHouse(t *testing.T) {
	t.Parallel()
	server := clickhousetest.Start(t, "")
	server.Exec("CREATE TABLE weir_records (record_id String, payload String) ENGINE = ReplacingMergeTree ORDER BY " +
		"record_id")
	sinkLedger(t, engine{
		config: "[sink]\ntype = \"clickhouse\"\n[sink.clickhouse]\nurl = \"" + server.URL("weir") +
			"\"\npassword_file = \"" + clickhousetest.PasswordFile(t) + "\"\n",
		kill: server.Kill, start: server.Restart,
		all: server.Stored,
	})
}

// A table that rejects every row holds delivery. Once it is fixed, only the bad record is
// dead-lettered.
func TestHeldWhileTableRejectsEverything(t *testing.T) {
	const (
		table = "CREATE TABLE weir_records (record_id varchar(9) PRIMARY KEY, payload %s CHECK (payload <> 'bad'))"
		view  = "CREATE MATERIALIZED VIEW %s ENGINE = Null AS SELECT toUInt64(%s) AS n FROM weir_records"
	)
	t.Run("postgres", func(t *testing.T) {
		server := pgtest.Start(t, "")
		server.Exec(fmt.Sprintf(table, "bytea"))
		wantHeldUntilFixed(t, "postgres", server.URL("weir"), pgtest.PasswordFile(t), func() {
			server.Exec("ALTER TABLE weir_records ALTER record_id TYPE text")
		})
	})
	t.Run("mysql", func(t *testing.T) {
		server := mysqltest.Start(t)
		server.Exec(fmt.Sprintf(table, "blob"))
		wantHeldUntilFixed(t, "mysql", server.URL("weir"), mysqltest.PasswordFile(t), func() {
			server.Exec("ALTER TABLE weir_records MODIFY record_id varchar(71)")
		})
	})
	t.Run("clickhouse", func(t *testing.T) {
		server := clickhousetest.Start(t, "")
		server.Exec("CREATE TABLE weir_records (record_id String, payload String) ENGINE = Memory",
			fmt.Sprintf(view, "right_view", "payload"), fmt.Sprintf(view, "wrong_view", "record_id"))
		wantHeldUntilFixed(t, "clickhouse", server.URL("weir"), clickhousetest.PasswordFile(t), func() {
			server.Exec("DROP TABLE wrong_view")
		})
	})
}

// wantHeldUntilFixed pushes one batch to a table that rejects every row until fix is called, and
// only the payload "bad" after that.
func wantHeldUntilFixed(t *testing.T, sink, url, passwordFile string, fix func()) {
	t.Helper()
	const records = 64 // more than the drain parks
	dir, file := filepath.Join(t.TempDir(), "data"), filepath.Join(t.TempDir(), "weir.toml")
	weirtest.WriteFile(t, file, fmt.Sprintf("[drain]\nbatch_records = %d\nlinger = '1h'\nhold_interval = '50ms'\n"+
		"[sink]\ntype = %q\n[sink.%[2]s]\nurl = %q\npassword_file = %q\n", records, sink, url, passwordFile))
	p := weirtest.Start(t, dir, "--config", file)
	weirtest.PushText(t, dir, "bad")
	for range records - 1 {
		weirtest.PushText(t, dir, "1")
	}
	got := weirtest.Await(t, dir, func(s weirtest.ShownStatus) bool {
		return s.Shards[0].Drain.State == "held" || s.Dead.Records >= records
	})
	if dead := got.Sinks[0].DeadLetters; dead.Final != 0 || dead.Parked > 32 {
		t.Fatalf("got %+v in state %s, want no final dead letter and held", dead, got.Shards[0].Drain.State)
	}
	p.Stop() // ClickHouse 18.16 can hang if a view is dropped during an insert
	fix()
	defer weirtest.Start(t, dir, "--config", file).Stop()
	weirtest.Await(t, dir, func(s weirtest.ShownStatus) bool {
		return s.Shards[0].Drain.Delivered+s.Sinks[0].Requeued.Delivered == records-1 && s.Dead.Records == 1
	})
}

// A misconfigured sink holds its records, reports why without leaking the password, and delivers
// them after a reload.
func TestHeldUntilReload(t *testing.T) {
	server := pgtest.Start(t, "")
	server.Exec("CREATE TABLE right_name (record_id text PRIMARY KEY, payload bytea NOT NULL)")
	base := t.TempDir()
	dir, file := filepath.Join(base, "data"), filepath.Join(base, "weir.toml")
	text := func(table string) string {
		return weirtest.SinkDrain + "[sink]\ntype = \"postgres\"\n[sink.postgres]\nurl = \"" + server.URL("weir") +
			"\"\npassword_file = \"" + pgtest.PasswordFile(t) + "\"\ntable = \"" + table + "\"\n"
	}
	weirtest.WriteFile(t, file, text("wrong_name"))
	p := weirtest.Start(t, dir, "--config", file)
	weirtest.PushText(t, dir, "one")
	st := weirtest.Await(t, dir, func(s weirtest.ShownStatus) bool { return s.Shards[0].Drain.State == "held" })
	if got := st.Shards[0].Drain.LastError; !strings.Contains(got, `relation "wrong_name" does not exist`) {
		t.Errorf("held with %q", got)
	}
	weirtest.WriteFile(t, file, text("right_name"))
	out, err := weirtest.Run(t, dir, "reload")
	if want := "changed: sink.postgres.password_file, sink.postgres.table\n"; err != nil || out != want {
		t.Errorf("reload: %v, %q, want %q", err, out, want)
	}
	weirtest.Await(t, dir, func(s weirtest.ShownStatus) bool { return s.Backlog == 0 && s.Shards[0].Drain.Delivered == 1 })
	if code := p.Stop(); code != 0 {
		t.Errorf("exit status %d", code)
	}
	if strings.Contains(p.Log.String(), pgtest.Password) {
		t.Errorf("the log leaks the password:\n%s", p.Log)
	}
	if !strings.Contains(p.Log.String(), "sink=postgres to=\"postgres://"+server.Address+"/weir wrong_name\"") {
		t.Errorf("the log does not show where records go:\n%s", p.Log)
	}
}
