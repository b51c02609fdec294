//go:build servers && linux

package outbox

import (
	"fmt"
	"net/http"
	"slices"
	"testing"

	"github.com/weir-agent/weir/sources/outboxsource"
)

// trigger returns a trigger that runs some PL/pgSQL before each row is deleted.
func trigger(body string) string {
	return `CREATE FUNCTION before_delete() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$ BEGIN ` + body + ` END $$;
		CREATE TRIGGER before_delete BEFORE DELETE ON outbox FOR EACH ROW EXECUTE FUNCTION before_delete()`
}

func (r relay) awaitKept(n int, reason ...string) {
	r.site.Helper()
	o := r.await(fmt.Sprint(n, " kept rows"), func(o outboxsource.Status) bool { return o.KeptRows == n })
	r.site.wantText(o.KeptReason, reason...)
}

func TestNoSingleRowStopsTheTable(t *testing.T) {
	const unconvertible = `E'\x81'` // WIN1252 has no such character
	runAll(t, map[string]func(*site){
		"a body or a field that cannot be read is a dead letter, and an unused column is not read": func(s *site) {
			s = newSite(s.T, s.app.Cluster, "TEMPLATE template0 ENCODING 'WIN1252'")
			s.sql("ALTER TABLE outbox ALTER payload TYPE text, ADD unused text")
			s.insert(20, "e", "i")
			for id, column := range map[int]string{3: "payload", 5: "type", 7: "unused"} {
				s.sql(fmt.Sprintf("UPDATE outbox SET %s = %s WHERE aggregate = '%d'", column, unconvertible, id))
			}
			a := s.start(settings{})
			a.awaitDead(2)
			s.awaitRows(2)
			s.wantText(a.run("deadletter", "export"), "cannot be read", "WIN1252")
			s.sql("UPDATE outbox SET type = 't' WHERE aggregate = '5'")
			s.awaitRows(1)
			s.wantEqual("requests", len(s.endpoint.Begun()), 19)
		},
		"a row that can never fit into the WAL": func(s *site) {
			s.sql(`INSERT INTO outbox (payload) VALUES (jsonb_build_object('pad', repeat('x', 9000000)))`)
			s.insert(10, "e", "i")
			a := s.start(settings{Env: []string{"WEIR_WAB_MAX_BYTES=8MiB"}})
			s.awaitRows(1)
			a.awaitDead(1)
			s.wantText(a.run("deadletter", "export"), "wab.max_bytes")
		},
		"a foreign key keeps one row, which is not sent again": func(s *site) {
			s.insert(100, "e", "i % 20")
			s.sql("CREATE TABLE audit (event bigint REFERENCES outbox); INSERT INTO audit SELECT min(id) FROM outbox")
			key := s.sql("SELECT event FROM audit")[0]
			a := s.start(settings{})
			a.awaitKept(1, `"id" = "`+key+`"`, "foreign key")
			s.awaitRows(1)
			a.run("drain", "wait", "--strict")
			s.must(a.Stop())
			s.start(settings{}).awaitKept(1)
			s.sql("DELETE FROM audit")
			s.settleWithoutDuplicates()
		},
		"a locked row keeps no other": func(s *site) {
			s.insert(100, "e", "i % 20")
			unlock := s.begin("SELECT FROM outbox ORDER BY id LIMIT 1 FOR UPDATE")
			a := s.start(settings{})
			s.awaitRows(1)
			a.awaitKept(1, "lock timeout")
			unlock("COMMIT")
			s.settleWithoutDuplicates()
		},
		"a trigger that updates rows instead": func(s *site) {
			s.sql("ALTER TABLE outbox DROP created_at;" + trigger(`
				BEGIN UPDATE outbox SET type = 'deleted' WHERE id = OLD.id; EXCEPTION WHEN others THEN END; RETURN NULL;`))
			s.insert(10, "e", "i")
			a := s.start(settings{})
			a.awaitKept(10, "a trigger or a rule")
			s.must(a.Stop())
			s.start(settings{}).awaitKept(10)
			s.sql("DROP TRIGGER before_delete ON outbox")
			s.settleWithoutDuplicates()
		},
		"a trigger that is too slow for a whole statement": func(s *site) {
			s.sql(trigger("PERFORM pg_sleep(0.005); RETURN OLD;"))
			s.insert(4000, "e", "i")
			s.start(settings{Sinks: "[sink]\ntype = 'discard'"}).await("some deletes",
				func(o outboxsource.Status) bool { return o.FinishedRows >= 500 && o.KeptRows == 0 && o.Errors == 0 })
		},
		"a trigger has the application's settings": func(s *site) {
			s.sql("ALTER DATABASE " + s.app.Database + " SET TimeZone = 'Asia/Kolkata'; CREATE TABLE seen (settings text);" +
				trigger(`INSERT INTO seen VALUES (concat_ws(' ', current_setting('TimeZone'), current_setting('enable_nestloop'),
					current_setting('enable_seqscan'))); RETURN OLD;`))
			s.insert(3, "e", "i")
			s.start(settings{})
			s.settleWithoutDuplicates()
			s.wantEqual("settings", s.sql("SELECT DISTINCT settings FROM seen"), "[Asia/Kolkata on on]")
		},
		"aggregates pass several imports beyond max_rows": func(s *site) {
			s.refuse("import", http.StatusInternalServerError)
			for aggregate := range 3 {
				s.insert(500, fmt.Sprint("import", aggregate, "-"), fmt.Sprint(90+aggregate))
			}
			s.insert(100, "e", "i % 20")
			s.start(settings{Source: deleting + "max_rows = 200"})
			s.awaitRows(1500)
			s.endpoint.AnswerAll(http.StatusOK)
			s.settleWithoutDuplicates()
		},
		"a value arrives whole, or its row is dead at the sinks that read it": func(s *site) {
			s.sql(`CREATE TABLE copies (record_id text PRIMARY KEY, payload jsonb, note text); GRANT ALL ON copies TO relay;
				ALTER TABLE outbox ADD note text;
				INSERT INTO outbox (aggregate, note, payload) VALUES (1, E'two\nlines', '1'), (2, repeat('x', 9000), '2'),
					(3, '', '3'), (4, NULL, '4'), (5, repeat('x', 40000), '5')`)
			a := s.start(settings{Sinks: s.app.PostgresSink("table = 'copies'\ncolumns = { note = '{header.note}' }") +
				"[[sink]]\ntype = 'discard'"})
			a.awaitDead(1)
			s.awaitRows(1)
			s.wantEqual("notes", s.sql("SELECT coalesce(length(note), -1) FROM copies ORDER BY payload"), "[9 9000 0 -1]")
			sinks := a.status().Sinks
			s.wantEqual("dead letters", []int64{sinks[0].Balance.Dead, sinks[1].Balance.Dead}, "[1 0]")
		},
		"a reload that adds a rule while the table is locked loses no row": func(s *site) {
			s.sql(`ALTER TABLE outbox ADD sent_at timestamptz; CREATE INDEX ON outbox (id) WHERE sent_at IS NULL;
				GRANT UPDATE ON outbox TO relay`)
			a := s.start(settings{Source: "done = 'sent_at'", Sinks: s.sinkAt("api", "#rule") + "[[sink]]\ntype = 'discard'"})
			a.awaitRole(outboxsource.RoleRelaying)
			commit := s.begin(`LOCK outbox; INSERT INTO outbox (aggregate, type, payload) VALUES (1, 't', '{"e": "e1"}')`)
			before := a.awaitProblem("lock timeout")
			s.must(a.Edit("#rule", "only = ['{header.type}=t']"))
			a.run("reload")
			const polls = "SELECT count(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND query LIKE '%o.xmin%' AND " +
				"datname = current_database()"
			a.await("a poll with the old columns, or several attempts without one", func(o outboxsource.Status) bool {
				return o.Errors > before.Errors+3 || o.Errors > before.Errors+1 && s.sql(polls)[0] == "1"
			})
			commit("COMMIT")
			a.run("drain", "wait")
			s.wantEqual("events", s.eventsAt("api"), "[e1]")
		},
		"a reload that needs another column reads the rows again": func(s *site) {
			a := s.start(settings{Sinks: "[sink]\n" + s.app.HTTPSink("")})
			a.run("drain", "pause")
			s.insert(3, "e", "1")
			a.await("the copies", func(o outboxsource.Status) bool { return o.OpenRows == 3 })
			s.must(a.Edit("header_fields = { ", "header_fields = { X-Type = '{header.type|-}'"))
			a.run("reload")
			a.run("drain", "resume")
			s.settleWithoutDuplicates()
			s.wantEqual("headers", slices.Compact(each(s.endpoint.Accepted(), typeOf)), "[t]")
		},
	})
}
