//go:build !nopostgres

package pgsink

import (
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/test/pgtest"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/sinktest"
)

func TestOrderedBatchesAndTriggers(t *testing.T) {
	server := pgtest.Start(t, "")
	function := func(name, body string) string {
		return "CREATE FUNCTION " + name + "() RETURNS trigger LANGUAGE plpgsql AS " +
			"$$ BEGIN " + body + "; RETURN NEW; END $$"
	}
	server.Exec("CREATE ROLE writer LOGIN PASSWORD '"+pgtest.Password+"'",
		"CREATE TABLE seen (n bigint)", "CREATE TABLE latest (payload bytea PRIMARY KEY)",
		function("count_rows", "INSERT INTO seen SELECT count(*) FROM weir_records"),
		function("upsert", "INSERT INTO latest SELECT payload FROM added "+
			"ON CONFLICT (payload) DO UPDATE SET payload = excluded.payload"),
		function("ambiguous", "PERFORM (SELECT n FROM seen)"),
		function("raises", "IF (SELECT count(*) FROM seen) > 1 THEN RAISE SQLSTATE '21S01'; END IF"))
	open := func(t *testing.T, o Options, statement string) *Sink {
		server.Exec("DROP TABLE IF EXISTS weir_records", "TRUNCATE seen, latest",
			plainTable+" PARTITION BY RANGE (record_id)",
			"CREATE TABLE part PARTITION OF weir_records DEFAULT", statement,
			"GRANT ALL ON weir_records, seen, latest TO writer")
		o.URL, o.PasswordFile = server.URL("writer"), pgtest.PasswordFile(t)
		return sinktest.Open(t, New, o)
	}
	ordered := Options{OrderedBatches: true}
	counting := func(when string) string { return "CREATE TRIGGER mine " + when + " EXECUTE FUNCTION count_rows()" }
	afterRow := counting("AFTER INSERT ON weir_records FOR EACH ROW")

	for name, tc := range map[string]struct {
		statement string
		opts      Options
		counts    string // the rows that the trigger saw, each time it fired for a batch of three
	}{
		"after each row": {afterRow, ordered, "1 2 3"},
		"harmless":       {afterRow, Options{OrderedBatches: true, HarmlessTriggers: "other, mine"}, "3 3 3"},
		"deferred": {
			"CREATE CONSTRAINT TRIGGER mine AFTER INSERT ON part INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION count_rows()",
			ordered, "1 2 3",
		},
		"after the statement":     {counting("AFTER INSERT OR UPDATE ON weir_records"), ordered, "1 2 3"},
		"on a partition":          {counting("AFTER INSERT ON part FOR EACH ROW"), ordered, "1 2 3"},
		"before each row":         {counting("BEFORE INSERT ON weir_records FOR EACH ROW"), ordered, "0 1 2"},
		"a partition's statement": {counting("AFTER INSERT ON part"), ordered, ""},
		"after an update":         {counting("AFTER UPDATE ON weir_records FOR EACH ROW"), ordered, ""},
		"disabled":                {afterRow + "; ALTER TABLE weir_records DISABLE TRIGGER mine", ordered, ""},
		"a foreign key":           {"ALTER TABLE weir_records ADD other bytea REFERENCES latest", ordered, ""},
		"without the setting":     {afterRow, Options{}, "3 3 3"},
	} {
		t.Run(name, func(t *testing.T) {
			s := open(t, tc.opts, tc.statement)
			b := sinktest.Batch("first", 3)
			b.KeepOrder = tc.opts.OrderedBatches
			sinktest.DeliverAll(t, s, b)
			var counts string
			const query = "SELECT coalesce(string_agg(n::text, ' ' ORDER BY n), '') FROM seen"
			if err := server.Connect().QueryRow(t.Context(), query).Scan(&counts); err != nil || counts != tc.counts {
				t.Errorf("the trigger saw %q rows, want %q: %v", counts, tc.counts, err)
			}
		})
	}
	t.Run("a cardinality violation splits the batch", func(t *testing.T) {
		s := open(t, Options{OrderedBatches: true, HarmlessTriggers: "mine"}, "CREATE TRIGGER mine AFTER INSERT ON weir_records "+
			"REFERENCING NEW TABLE AS added "+
			"EXECUTE FUNCTION upsert()")
		b := sinktest.BatchOf("one key", "another", "one key", "one key")
		b.KeepOrder = true
		for _, attempt := range []string{"first attempt", "resend"} {
			if got := verdicts(s.Deliver(t.Context(), b)); got != "delivered, delivered, delivered, delivered" {
				t.Errorf("%s: %s", attempt, got)
			}
		}
		sinktest.WantOnce(t, server.Stored(), b)
		for i, row := range server.Stored() { // a new table is read in the order of insertion
			if row.ID != b.Records[i].ID.String() {
				t.Errorf("row %d is out of order", i)
			}
		}
		var commits int
		const query = "SELECT count(DISTINCT xmin::text) FROM weir_records"
		if err := server.Connect().QueryRow(t.Context(), query).Scan(&commits); err != nil || commits != 1 {
			t.Errorf("%d commits: %v", commits, err)
		}
	})
	for name, o := range map[string]Options{"with ordered batches": ordered, "without": {}} {
		for _, lookup := range []string{"ambiguous", "raises"} {
			t.Run("a lookup's cardinality violation is retried/"+name+"/"+lookup, func(t *testing.T) {
				for _, b := range []sinks.Batch{sinktest.BatchOf("hit"), sinktest.BatchOf("good", "hit", "good")} {
					s := open(t, o, "CREATE TRIGGER mine BEFORE INSERT ON weir_records FOR EACH ROW "+
						"WHEN (NEW.payload = 'hit') EXECUTE FUNCTION "+lookup+"()")
					b.KeepOrder = o.OrderedBatches
					server.Exec("INSERT INTO seen VALUES (1), (2)")
					for _, got := range s.Deliver(t.Context(), b) {
						if got.Verdict != sinks.Retry || !strings.HasPrefix(got.Reason, "SQLSTATE 21") {
							t.Errorf("%+v", got)
						}
					}
					sinktest.WantOnce(t, server.Stored())
					server.Exec("DELETE FROM seen WHERE n = 2")
					sinktest.DeliverAll(t, s, b)
					sinktest.WantOnce(t, server.Stored(), b)
				}
			})
		}
	}
}
