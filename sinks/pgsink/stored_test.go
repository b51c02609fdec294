//go:build !nopostgres

package pgsink

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/weir-agent/weir/internal/test/pgtest"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// await polls until a query returns true.
func await(t *testing.T, server *pgtest.Server, query string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), sinktest.WaitTimeout)
	defer cancel()
	conn := server.Connect()
	for done := false; !done; {
		if err := conn.QueryRow(ctx, "SELECT ("+query+") FROM pg_sleep(0.02)").Scan(&done); err != nil {
			t.Fatalf("%s: %v", query, err)
		}
	}
}

func TestDeliveredRowsSurviveAFailover(t *testing.T) {
	primary := pgtest.Start(t, "")
	primary.Exec(plainTable, "CREATE ROLE writer LOGIN PASSWORD '"+pgtest.Password+"'",
		"GRANT INSERT, SELECT (record_id) ON weir_records TO writer")
	primary.Exec("ALTER SYSTEM SET synchronous_standby_names = '*'")
	primary.Stop() // nothing shows when a reload has taken effect
	primary.Restart()
	standby := primary.Standby()
	await(t, primary, "SELECT count(*) = 1 FROM pg_stat_replication WHERE sync_state = 'sync'")
	s := sinktest.Open(t, New, Options{URL: primary.URL("writer"), PasswordFile: pgtest.PasswordFile(t)})
	before, after := sinktest.Batch("before", 100), sinktest.Batch("after", 100)
	sinktest.DeliverAll(t, s, before)

	// Without the standby, the first attempt commits locally and waits. So must the resend.
	standby.Stop()
	const waiting = " FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND usename = 'writer'"
	for _, attempt := range []string{"first attempt", "resend"} {
		outcome := make(chan sinks.Outcome, 1)
		go func() { outcome <- s.Deliver(t.Context(), after)[0] }()
		for admin := primary.Connect(); len(outcome) == 0; {
			_, err := admin.Exec(t.Context(), "SELECT pg_sleep(0.02); SELECT pg_cancel_backend(pid)"+waiting)
			if err != nil {
				t.Fatal(err)
			}
		}
		if o := <-outcome; o.Verdict != sinks.Retry {
			t.Fatalf("%s without the standby: %+v", attempt, o)
		}
	}
	standby.Restart()
	sinktest.DeliverAll(t, s, after)
	primary.Stop()
	standby.Exec("SELECT pg_promote()")
	sinktest.WantOnce(t, standby.Stored(), before, after)
}

// The server's settings would lose the last commits in a crash, and garble text.
func TestDeliveredIsStored(t *testing.T) {
	server := pgtest.Start(t, "synchronous_commit = off\nwal_writer_delay = 10s\nclient_encoding = latin1\n")
	proxy := sinktest.NewProxy(t, "tcp", server.Address)
	open := func(t *testing.T, column string, o Options) *Sink {
		server.Exec("DROP TABLE IF EXISTS weir_records",
			"CREATE TABLE weir_records (record_id text PRIMARY KEY, payload "+column+")")
		o.URL, o.PasswordFile = "postgres://weir@"+proxy.Address+"/weir", pgtest.PasswordFile(t)
		return sinktest.Open(t, New, o)
	}
	t.Run("bytea", func(t *testing.T) { sinktest.WantIntact(t, open(t, "bytea", Options{}), server.Stored, nil) })
	server.Exec("CREATE DOMAIN short AS varchar(3)")
	for column, width := range map[string][2]int{"text": {0, 1 << 30}, "short": {0, 3}, "char(2)": {2, 2}} {
		t.Run(column, func(t *testing.T) {
			sinktest.WantIntact(t, open(t, column, Options{PayloadType: TypeText}), server.Stored, func(p string) bool {
				n := utf8.RuneCountInString(p)
				return utf8.ValidString(p) && !strings.Contains(p, "\x00") && width[0] <= n && n <= width[1]
			}, "abc ")
		})
	}
	t.Run("slow link", func(t *testing.T) {
		sinktest.WantPatience(t, proxy, func(d time.Duration) sinks.Sink {
			return open(t, "bytea", Options{Timeout: d})
		}, server.Stored)
	})
	t.Run("lost answers and a crash", func(t *testing.T) {
		crash := func() { server.Stop(); server.Restart() }
		sinktest.WantStoredAfterLostAnswers(t, open(t, "bytea", Options{}), proxy, crash, server.Stored)
	})
	t.Run("full", func(t *testing.T) {
		dir := filepath.Join(server.Dir, "small")
		owner, err := os.Stat(server.Dir)
		if err != nil || os.Mkdir(dir, 0o700) != nil {
			t.Fatal("make the directory of the tablespace: ", err)
		}
		sinktest.SmallDisk(t, dir)
		if err := os.Chown(dir, int(owner.Sys().(*syscall.Stat_t).Uid), -1); err != nil {
			t.Fatal(err)
		}
		s := open(t, "bytea", Options{})
		server.Exec("CREATE TABLESPACE small LOCATION '"+dir+"'", "ALTER TABLE weir_records SET TABLESPACE small")
		defer server.Exec("DROP TABLE weir_records", "DROP TABLESPACE small")
		sinktest.WantStoredWhenFull(t, s, 64<<10, server.Stored)
	})
	t.Run("refused on connecting", func(t *testing.T) {
		for _, tc := range []struct {
			column, alter string
			opts          Options
			want, reason  string
		}{
			{"bytea", "SET UNLOGGED", Options{}, "hold", `ALTER TABLE "weir_records" SET LOGGED`},
			{"bytea", "SET UNLOGGED", Options{AcceptLoss: true}, "delivered", ""},
			{"text", "SET LOGGED", Options{}, "hold", `set payload_type = "text"`},
			{"name", "SET LOGGED", Options{PayloadType: TypeText}, "hold", "cuts values"},
			{"jsonb", "SET LOGGED", Options{PayloadType: TypeJSONB}, "delivered", ""},
		} {
			s := open(t, tc.column, tc.opts)
			server.Exec("ALTER TABLE weir_records " + tc.alter)
			out := s.Deliver(t.Context(), sinktest.BatchOf(`{"a":1,"a":2}`))
			if verdicts(out) != tc.want || !strings.Contains(out[0].Reason, tc.reason) ||
				out[0].Unsent != (tc.want == "hold") {
				t.Errorf("%+v: %+v", tc, out)
			}
		}
	})
}

func TestSeveralHostsFindTheWritableOne(t *testing.T) {
	primary := pgtest.Start(t, "")
	primary.Exec(plainTable)
	standby := primary.Standby()
	open := func(query string) *Sink {
		url := "postgres://weir@" + standby.Address + "," + primary.Address + "/weir" + query
		return sinktest.Open(t, New, Options{URL: url, PasswordFile: pgtest.PasswordFile(t)})
	}
	before, after := sinktest.Batch("before", 10), sinktest.Batch("after", 10)
	if o := open("?target_session_attrs=any").Deliver(t.Context(), before)[0]; !strings.Contains(o.Reason, "25006") {
		t.Errorf("the URL allows the standby, but got %+v", o)
	}
	s := open("")
	if o := s.Deliver(t.Context(), before)[0]; o.Verdict != sinks.Delivered {
		t.Fatalf("got %+v", o)
	}
	await(t, standby, "SELECT count(*) = 10 FROM weir_records")
	primary.Stop()
	if o := s.Deliver(t.Context(), after)[0]; o.Verdict != sinks.Retry {
		t.Errorf("without a writable host: %+v", o)
	}
	standby.Exec("SELECT pg_promote()")
	sinktest.DeliverAll(t, s, after)
	sinktest.WantOnce(t, standby.Stored(), before, after)
}
