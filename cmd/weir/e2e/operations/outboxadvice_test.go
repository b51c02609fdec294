//go:build linux && servers

package operations

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/internal/test/pgtest"
)

// outboxSite is what config init --outbox has set up.
type outboxSite struct {
	*advised
	db     *pgtest.Server
	app    *application
	insert string // the statement that config init suggests
}

func newOutboxSite(t *testing.T, db *pgtest.Server) *outboxSite {
	s := &outboxSite{advised: &advised{t: t, dir: t.TempDir()}, db: db, app: newApplication(t)}
	db.Exec("DROP TABLE IF EXISTS outbox, weir_leases")
	var steps strings.Builder
	cmd := s.command("config", "init", "weir.toml", "--outbox", db.URL("relay:"+pgtest.Password), "--sink-url", s.app.URL)
	cmd.Stderr = &steps
	sql, err := cmd.Output()
	if err != nil {
		t.Fatal(err, &steps)
	}
	db.Exec(string(sql))
	s.insert = regexp.MustCompile(`INSERT INTO .*`).FindString(steps.String())
	return s
}

// edit replaces a text in the configuration.
func (s *outboxSite) edit(old, replacement string) {
	text, err := os.ReadFile(s.dir + "/weir.toml")
	if err != nil {
		s.t.Fatal(err)
	}
	weirtest.WriteFile(s.t, s.dir+"/weir.toml", strings.Replace(string(text), old, replacement, 1))
}

// runAdvisedSQL waits for a condition whose remedy ends with a statement, and runs that.
func (s *outboxSite) runAdvisedSQL(name, level, verb string) {
	s.t.Helper()
	s.db.Exec(verb + s.awaitAdvice(name, level, verb))
}

func (s *outboxSite) wantSuggestedEvent() {
	s.t.Helper()
	s.db.Exec(s.insert)
	s.app.await(s.advised, `order.paid {"message": "hello"}`)
}

var outboxAdvice = map[string]func(*outboxSite){
	"a standby is green, and names the relay": func(s *outboxSite) {
		s.start()
		s.wantSuggestedEvent()
		relay := regexp.MustCompile(`relaying as (\S+)`).FindStringSubmatch(s.run("status"))[1]
		standby := &advised{t: s.t, dir: s.t.TempDir()}
		weirtest.CopyPrivate(s.t, s.dir+"/weir.toml", standby.dir+"/weir.toml")
		standby.start()
		standby.Await("the relay's name", func() bool {
			return strings.Contains(standby.run("status"), "standby; "+relay+" holds the lease")
		})
		standby.awaitGreen()
	},
	"a missing right": func(s *outboxSite) {
		s.db.Exec("REVOKE DELETE ON outbox FROM relay")
		s.start()
		s.runAdvisedSQL("outbox_failing", admin.Bad, "GRANT ")
		s.wantSuggestedEvent()
	},
	"a missing column": func(s *outboxSite) {
		s.edit(`done = "delete"`, `done = "sent_at"`)
		s.start()
		s.runAdvisedSQL("outbox_failing", admin.Bad, "ALTER TABLE ")
		s.runAdvisedSQL("outbox_failing", admin.Bad, "GRANT ")
		s.runAdvisedSQL("outbox_unindexed", admin.Warn, "CREATE INDEX ")
		s.wantSuggestedEvent()
	},
	"a stuck key at max_rows": func(s *outboxSite) {
		s.db.Exec(`INSERT INTO outbox (aggregate, payload) SELECT 'stuck', '"fails"' FROM generate_series(1, 30)`, s.insert)
		s.env = []string{"WEIR_SOURCE_OUTBOX_MAX_ROWS=20"}
		s.start()
		rest := s.awaitAdvice("outbox_full", admin.Bad, `Order key "stuck"`)
		if !strings.Contains(rest, "raise source.outbox.max_rows and restart weir") {
			s.t.Errorf("the advice is: %s", rest)
		}
		s.Stop()
		s.env = nil
		s.start()
		s.app.await(s.advised, "hello")
		s.app.repair()
	},
	"another destination": func(s *outboxSite) {
		s.db.Exec(`INSERT INTO weir_leases VALUES ('public.outbox destinations', '{"done":"delete","sinks":["old"]}', now())`)
		s.start()
		s.runAdvisedSQL("outbox_failing", admin.Bad, "UPDATE ")
		s.wantSuggestedEvent()
	},
	"an unlogged table": func(s *outboxSite) {
		s.db.Exec("ALTER TABLE outbox SET UNLOGGED")
		s.start()
		s.runAdvisedSQL("outbox_unlogged", admin.Warn, "ALTER TABLE ")
	},
	"a row that cannot be deleted": func(s *outboxSite) {
		s.db.Exec(s.insert, "CREATE TABLE audit (event bigint REFERENCES outbox); INSERT INTO audit SELECT id FROM outbox")
		s.start()
		s.awaitAdvice("outbox_rows_kept", admin.Warn, "foreign key")
		s.db.Exec("DROP TABLE audit")
	},
	"an old row": func(s *outboxSite) {
		s.db.Exec(`INSERT INTO outbox (payload, created_at) VALUES ('"fails"', now() - interval '5 minutes')`)
		s.start()
		s.awaitAdvice("outbox_behind", admin.Warn, "check the endpoint")
		s.app.repair()
		s.app.await(s.advised, "fails")
	},
	"rows that are deleted at once": func(s *outboxSite) {
		s.start()
		s.until("the warning", func(st admin.Status) bool {
			s.db.Exec(s.insert + "DELETE FROM outbox;") // one transaction
			return hasCondition(&st, "outbox_rows_unseen")
		})
		s.wantSuggestedEvent()
	},
}

// This follows config init --outbox, and then docs/operations/runbook.md, "An outbox is not relayed".
func TestAdviceOnAnOutbox(t *testing.T) {
	t.Parallel()
	db := pgtest.Start(t, "fsync = off\n")
	db.Exec("CREATE ROLE relay LOGIN PASSWORD '" + pgtest.Password + "'")
	for name, follow := range outboxAdvice {
		t.Run(name, func(t *testing.T) {
			s := newOutboxSite(t, db)
			follow(s)
			s.awaitGreen()
		})
	}
}
