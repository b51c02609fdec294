//go:build servers && linux

package outbox

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/internal/test/outboxrig"
	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/sources/outboxsource"
)

func TestNoEventIsLostOrReorderedThroughFaults(t *testing.T) {
	t.Parallel()
	s := newSite(t, startCluster(t), "")
	round := []outboxrig.Fault{outboxrig.Kill, outboxrig.Wipe, outboxrig.Crash, outboxrig.Freeze, outboxrig.Deploy}
	_, _, err := s.app.Endure(t.Context(), brief, slices.Repeat(round, testtier.Size(1, 6)), func(outboxrig.Fault) {})
	s.must(err)
	s.settle()
}

// The new rows have the keys, the transaction id and the time of the old ones, so only the server tells them apart.
func TestAConfirmationDeletesNoRowOfARestoredBackup(t *testing.T) {
	t.Parallel()
	c := startCluster(t)
	s := newSite(t, c, "")
	s.sql("ALTER TABLE outbox ALTER created_at SET DEFAULT '2026-01-01'")
	accept := s.hang()
	s.start(settings{}).awaitRole(outboxsource.RoleRelaying)
	s.must(c.Backup(t.Context()))
	const versions = "SELECT id || ' ' || xmin FROM outbox ORDER BY id"
	s.insert(20, "old", "i")
	old := s.sql(versions)
	s.awaitRequest()

	s.must(c.TellPooler(t.Context(), "PAUSE")) // the relay keeps its connection, and notices nothing
	c.Crash()
	s.must(c.Restore())
	s.must(c.Start(t.Context()))
	s.insert(20, "new", "i")
	s.wantEqual("the versions of the new rows", s.sql(versions), old)
	accept()
	s.awaitAccepted(1)
	s.must(c.TellPooler(t.Context(), "RESUME"))
	s.awaitRows(0)
	if l := outboxrig.Compare(s.sql("SELECT e FROM truth"), s.endpoint.Accepted()); l.Lost > 0 || l.SharedIDs > 0 {
		t.Error(l)
	}
}

func TestSeveralRelays(t *testing.T) {
	runAll(t, map[string]func(*site){
		"two that are active only cause duplicates": func(s *site) {
			s.sql("CREATE TABLE other (LIKE weir_leases INCLUDING ALL); GRANT ALL ON other TO relay")
			s.start(settings{}).awaitRole(outboxsource.RoleRelaying)
			s.start(settings{Source: deleting + "lease_table = 'other'\ntable = 'public.outbox'"}).
				awaitRole(outboxsource.RoleRelaying)
			writers := s.app.Write(s.Context())
			s.awaitAccepted(800)
			writers.Stop()
			if s.settle().Duplicates == 0 {
				s.Error("only one relay has sent")
			}
		},
		"a stop hands over before the lease ends, without a duplicate": func(s *site) {
			for range 2 {
				s.start(settings{})
			}
			writers := s.app.Write(s.Context())
			for range 3 {
				s.must(s.app.AwaitArrivals(s.Context(), 100))
				s.must(s.app.Inflict(s.Context(), outboxrig.Deploy))
			}
			writers.Stop()
			s.settleWithoutDuplicates()
		},
		"one that returns with its old disk sends nothing from it": func(s *site) {
			s.endpoint.AnswerAll(http.StatusServiceUnavailable)
			a := s.start(brief)
			s.insert(300, "e", "i % 20")
			s.awaitRequest()
			a.await("old rows", func(o outboxsource.Status) bool { return o.OpenRows == 300 && o.OldestRowSeconds > 0 })
			s.must(a.Kill())
			s.endpoint.AnswerAll(http.StatusOK)
			b := s.start(settings{})
			s.awaitRows(0)
			s.must(b.Stop())
			s.must(a.Start())
			a.run("drain", "wait")
			s.settleWithoutDuplicates()
			s.wantEqual("ids", len(distinctIDs(s.endpoint.Begun())), 300)
			balance := a.status().Sinks[0].Balance
			s.wantEqual("withdrawn, delivered, given up and unknown",
				[]int64{balance.Withdrawn, balance.Delivered, balance.GivenUp, balance.Unknown}, []int{300, 0, 0, 0})
		},
		"confirmed rows are not sent again after the lease was in doubt": func(s *site) {
			accept := s.hang()
			a := s.start(brief)
			s.insert(10, "e", "i")
			a.await("the rows", func(o outboxsource.Status) bool { return o.OpenRows == 10 })
			unlockRows := s.begin("SELECT FROM outbox FOR UPDATE") // so that they cannot be deleted
			accept()
			before := a.await("the confirmations", func(o outboxsource.Status) bool { return o.KeptRows > 0 && o.OpenRows == 0 })

			s.refuse("later", http.StatusServiceUnavailable)
			s.insert(1, "later", "99")
			a.await("the later row", func(o outboxsource.Status) bool { return o.OpenRows+o.HeldRows == 1 })
			unlockLease := s.begin("LOCK weir_leases")
			s.until("the end of the term", func() bool { return a.status().Sinks[0].Balance.Withdrawn > 0 })
			unlockLease("COMMIT")
			a.await("another term", func(o outboxsource.Status) bool { return o.Terms > before.Terms && o.PollSeconds > 0 })
			s.endpoint.AnswerAll(http.StatusOK)
			unlockRows("COMMIT")
			s.settleWithoutDuplicates()
		},
		"one that lacks a right makes way for a standby": func(s *site) {
			a := s.start(settings{})
			name := a.awaitRole(outboxsource.RoleRelaying).Name
			s.wantEqual("holder", s.start(settings{}).awaitRole(outboxsource.RoleStandby).Holder, name)
			s.sql("REVOKE DELETE ON outbox FROM relay")
			a.awaitProblem("lacks a right")
			s.until("a free lease", func() bool { return s.sql("SELECT count(*) FROM weir_leases WHERE holder = '" + name + "'")[0] == "0" })
		},
	})
}

func TestRowsThatFail(t *testing.T) {
	runAll(t, map[string]func(*site){
		"a dead letter keeps its row through a lost disk, until it is dropped": func(s *site) {
			s.refuse("bad", http.StatusBadRequest)
			a := s.start(brief)
			s.insert(1, "bad", "99")
			s.insert(100, "e", "i % 20")
			s.awaitRows(1)
			s.must(a.Kill())
			s.must(os.RemoveAll(a.Data))
			s.must(a.Start())
			s.insert(100, "later", "i % 20")
			a.await("the letter", func(o outboxsource.Status) bool { return o.HeldRows+o.DeadRows == 1 && o.OpenRows == 0 })
			s.awaitRows(1)
			a.run("deadletter", "drop", "--all", "--include-parked", "--yes")
			s.awaitRows(0)
			s.wantEqual("ids", len(distinctIDs(s.endpoint.Begun())), 201)
		},
		"one aggregate does not block the others": func(s *site) {
			s.refuse("stuck", http.StatusInternalServerError)
			s.insert(5000, "stuck", "99")
			s.insert(100, "e", "i % 20")
			s.start(settings{})
			s.awaitRows(5000)
		},
		"at max_rows the status names the key": func(s *site) {
			s.refuse("stuck", http.StatusInternalServerError)
			s.insert(60, "stuck", "99")
			s.insert(10, "e", "i")
			a := s.start(settings{Source: deleting + "max_rows = 50", Drain: "order_key = '{.a}'"}) // it is no column
			o := a.await("the limit", func(o outboxsource.Status) bool { return o.Limit == "max_rows" && o.StuckKey != "" })
			s.wantEqual("key, rows and level", []any{o.StuckKey, o.ReadRows, a.status().Level}, []any{99, 50, admin.Bad})
			s.endpoint.AnswerAll(http.StatusOK)
			s.settleWithoutDuplicates()
		},
		"the copies of large rows stop at 256 MiB": func(s *site) {
			s.sql(`ALTER TABLE outbox ALTER payload TYPE text;
				INSERT INTO outbox (aggregate, payload) SELECT 1, repeat('x', 8 << 20) FROM generate_series(1, 40)`)
			a := s.start(settings{
				Sinks: "[sink]\ntype = 'http'\nhttp.url = 'http://" + testaddr.Reserve(s) + "'", Drain: "order_key = '{source}'",
			})
			o := a.await("the limit", func(o outboxsource.Status) bool { return o.Limit != "" })
			s.wantEqual("limit, rows and estimate", []any{o.Limit, o.ReadRows, o.EstimatedRows}, "[256 MiB 32 40]")
		},
		"rows leave most of a small WAL to the pushes": func(s *site) {
			s.endpoint.AnswerAll(http.StatusServiceUnavailable)
			s.insert(300, "e", "i % 20")
			s.sql("UPDATE outbox SET payload = payload || jsonb_build_object('pad', repeat('x', 100000))")
			a := s.start(settings{Env: []string{"WEIR_WAB_MAX_BYTES=16MiB"}, Drain: "order_key = '{.a}'"})
			o := a.await("the limit", func(o outboxsource.Status) bool { return o.Limit != "" })
			s.wantEqual("limit and errors", []any{o.Limit, o.Errors}, "[4 MiB 0]")
			_, err := a.Run([]byte(`{"e": "pushed", "a": 50}`+"\n"), "push")
			s.must(err)
			s.sql("INSERT INTO truth VALUES ('pushed')")
			s.endpoint.AnswerAll(http.StatusOK)
			s.settleWithoutDuplicates()
		},
		"a discarded copy is read again": func(s *site) {
			s.endpoint.AnswerAll(http.StatusServiceUnavailable)
			a := s.start(settings{})
			s.insert(100, "e", "i % 20")
			s.awaitRequest()
			a.run("drain", "discard", "--yes")
			s.endpoint.AnswerAll(http.StatusOK)
			s.settleWithoutDuplicates()
			a.run("drain", "wait", "--strict")
		},
		"a discard at a paused sink loses only the other records": func(s *site) {
			a := s.start(settings{})
			a.run("drain", "pause")
			for round := range 4 {
				s.insert(25, fmt.Sprint("e", round, "-"), "i % 20")
				a.await("the copies", func(o outboxsource.Status) bool { return o.OpenRows == 25*(round+1) })
				_, err := a.Run([]byte(strings.Repeat("{}\n", 10)), "push")
				s.must(err)
			}
			const stay = `they stay in the table "outbox"`
			s.wantText(a.fail("drain", "discard"), stay)
			s.wantText("\n"+a.run("drain", "discard", "--yes"), "\n40 records discarded\n", stay)
			b := a.status().Sinks[0].Balance
			s.wantEqual("given up, withdrawn and unknown", []int64{b.GivenUp, b.Withdrawn, b.Unknown}, "[40 100 0]")
			a.run("drain", "resume")
			s.settleWithoutDuplicates()
		},
		"a dead row is shown, requeued and dropped by its own id": func(s *site) {
			s.sql("INSERT INTO outbox (aggregate) VALUES ('ada')")
			a := s.start(settings{})
			a.awaitDead(1)
			var letter struct{ Origin struct{ ID string } }
			s.must(json.Unmarshal([]byte(a.run("deadletter", "list", "--json")), &letter))
			id := letter.Origin.ID
			short := strings.TrimPrefix(id, "sha256:")[:12]
			s.wantText(a.run("where", short), id)
			s.wantText(a.run("deadletter", "show", short), id)
			s.wantText(a.run("deadletter", "requeue", id), "1 record requeued")
			s.until("the dead letter", func() bool { return a.status().Sinks[0].Balance.Dead == 1 })
			const deletes = "1 outbox row: weir deletes a dropped row from its table"
			s.wantText(a.fail("deadletter", "drop", short), deletes)
			s.wantText(a.run("deadletter", "drop", "--yes", id), "1 dead letter dropped", deletes)
			s.awaitRows(0)
		},
		"a dead row is found by its columns, and a standby names the weir that has it": func(s *site) {
			s.sql("INSERT INTO outbox (aggregate) VALUES ('order-24')")
			a := s.start(settings{})
			a.awaitDead(1)
			s.wantText(a.run("where", "order-24"), "aggregate=order-24", "dead")
			s.wantText(a.run("deadletter", "list", "--contains", "order-24"), "aggregate=order-24")
			s.wantText(a.run("deadletter", "export"), `"aggregate":"order-24"`)
			b := s.start(settings{})
			holder := b.awaitRole(outboxsource.RoleStandby).Holder
			for _, command := range []string{
				"deadletter list", "deadletter export", "deadletter show abcd", "deadletter requeue --all",
				"deadletter drop --all", "deadletter drop --all --yes", "where order-24",
			} {
				said := b.fail(strings.Fields(command)...)
				s.wantText(said, holder+" holds the lease")
				s.wantEqual(command+" reports an empty queue", strings.Contains(said, "0 records"), false)
			}
		},
		"a body that is NULL, empty or too large is a dead letter at every sink": func(s *site) {
			s.sql(`ALTER TABLE outbox ALTER payload TYPE text;
				INSERT INTO outbox (aggregate, payload) VALUES (1, NULL), (2, ''), (3, repeat('x', 20000000)), (4, 'good')`)
			a := s.start(settings{
				Sinks: "[[sink]]\n" + s.app.HTTPSink("") + "[[sink]]\nname = 'replay'\ntype = 'http'\nhttp.format = 'request'\n" +
					"http.url = '" + s.endpoint.URL + "'\n[[sink]]\ntype = 'discard'",
			})
			a.awaitDead(3)
			s.awaitRows(3)
			s.wantEqual("bodies", each(s.endpoint.Begun(), func(r request) string { return r.Body }), "[good good]")
			s.wantText(a.run("deadletter", "export", "--sink", "discard"), "is NULL", "is empty", "it has 20000000 bytes")
			s.wantText(a.run("deadletter", "list"), `in the row with "id" = "2", the column "payload" is empty`)
			advice := fmt.Sprint(a.status().Conditions)
			s.wantText(advice, "The body of 3 outbox rows")
			s.wantEqual("advice to requeue", strings.Contains(advice, "requeue"), false)
			s.wantText(a.fail("where", "elsewhere"), `may be in the outbox table "outbox"`)
			s.sql("DELETE FROM outbox")
			s.until("no letters", func() bool { return a.status().DeadLetters.Records == 0 })
		},
		"a corrected row keeps its place": func(s *site) {
			s.sql("INSERT INTO outbox (aggregate) VALUES (1)")
			s.insert(3, "later", "1")
			s.insert(1, "other", "2")
			a := s.start(settings{Drain: "order_key = '{header.aggregate}'\nnever_overtake = true"})
			a.awaitDead(1)
			s.awaitRows(4)
			s.sql(`UPDATE outbox SET payload = '{"e": "corrected"}' WHERE payload IS NULL`)
			s.awaitRows(0)
			s.wantEqual("events", each(s.endpoint.Accepted(), eventOf), "[other1 corrected later1 later2 later3]")
		},
		"a row stays until the second sink has it": func(s *site) {
			s.endpoint.AnswerAll(http.StatusServiceUnavailable)
			s.insert(10, "e", "i")
			a := s.start(settings{Sinks: "[[sink]]\ntype = 'discard'\n[[sink]]\n" + s.app.HTTPSink("")})
			s.until("the first sink", func() bool { return a.status().Sinks[0].Balance.Delivered == 10 })
			s.must(a.Stop())
			s.awaitRows(10)
			s.endpoint.AnswerAll(http.StatusOK)
			s.must(a.Start())
			s.settleWithoutDuplicates()
		},
	})
}

func TestOtherSessions(t *testing.T) {
	runAll(t, map[string]func(*site){
		"a late confirmation deletes no row with a reused key": func(s *site) {
			s.sql("ALTER TABLE outbox DROP created_at")
			accept := s.hang()
			s.start(settings{})
			const insert = `INSERT INTO outbox (aggregate, payload) VALUES (1, '{}')`
			s.sql(insert)
			s.awaitRequest()
			s.sql("TRUNCATE outbox RESTART IDENTITY; " + insert)
			accept()
			s.awaitRows(0)
			s.wantEqual("ids", len(distinctIDs(s.awaitAccepted(2))), 2)
		},
		"an open transaction delays nothing, and its row arrives after its commit": func(s *site) {
			s.start(settings{})
			end := s.begin(`INSERT INTO outbox (aggregate, payload) VALUES (50, '{"e": "late", "a": 50}');
				INSERT INTO truth VALUES ('late')`)
			s.insert(50, "e", "i % 20")
			s.awaitAccepted(50)
			end("COMMIT")
			s.settleWithoutDuplicates()
		},
		"the relay blocks neither a pooler's pause nor a migration, and sees its columns at once": func(s *site) {
			s.start(settings{Sinks: "[sink]\n" + s.app.HTTPSink("X-Type = '{header.type|-}/{header.note|-}'")})
			s.insert(1, "before", "1")
			s.awaitRows(0)
			s.must(s.app.Cluster.TellPooler(s.Context(), "PAUSE "+s.app.Database))
			s.must(s.app.Cluster.TellPooler(s.Context(), "RESUME "+s.app.Database))
			s.sql("ALTER TABLE outbox ADD note text; INSERT INTO outbox (type, note, payload) VALUES ('u', 'n', '{}')")
			s.awaitRows(0)
			s.sql("ALTER TABLE outbox DROP type; INSERT INTO outbox (note, payload) VALUES ('m', '{}')")
			s.awaitRows(0)
			s.wantEqual("headers", each(s.endpoint.Accepted(), typeOf), "[t/- u/n -/m]")
		},
		"a long migration costs neither the lease nor a duplicate": func(s *site) {
			a := s.start(settings{Source: "done = 'delete'\nlease = '4s'"})
			a.awaitRole(outboxsource.RoleRelaying)
			end := s.begin("LOCK outbox")
			a.awaitProblem("lock timeout")
			const until = "SELECT until FROM weir_leases WHERE name = 'public.outbox'"
			before := s.sql(until)
			s.until("a renewal", func() bool { return !slices.Equal(s.sql(until), before) })
			end("COMMIT")
			s.insert(10, "e", "i")
			s.settleWithoutDuplicates()
		},
		"an updated row keeps its place and its id": func(s *site) {
			s.endpoint.AnswerAll(http.StatusServiceUnavailable)
			a := s.start(settings{})
			s.insert(5, "e", "1")
			s.awaitRequest()
			s.sql("UPDATE outbox SET type = 'changed' WHERE payload->>'e' IN ('e1', 'e3')")
			a.await("the new versions", func(o outboxsource.Status) bool { return o.ReadRows == 10 })
			s.endpoint.AnswerAll(http.StatusOK)
			s.settleWithoutDuplicates()
			s.wantEqual("headers", each(s.endpoint.Accepted(), typeOf), "[changed t changed t t]")
			s.wantEqual("ids", len(distinctIDs(s.endpoint.Begun())), 5)
		},
	})
}

func typeOf(r request) string { return r.Header.Get("X-Type") }
