package sinkplan

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/storage/cursorfile"
	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab/record"
)

// configure reads sinks of the form NAME=TARGET. The name "only" stands for a [sink] section, and a final /1 limits a
// sink to source 1.
func configure(text string) (all []Configured) {
	for word := range strings.FieldsSeq(text) {
		word, isLimited := strings.CutSuffix(word, "/1")
		var c Configured
		c.Name, c.Target, _ = strings.Cut(word, "=")
		if c.Name == "only" {
			c.Name = "default"
			c.IsOnly = true
		}
		c.Selection = fmt.Sprint(isLimited)
		if isLimited {
			c.Selects = record.SetOf(1)
		}
		all = append(all, c)
	}
	return all
}

// storedAfter returns the directory that a run with those sinks leaves.
func storedAfter(text string) Stored {
	start := segfile.Position{Segment: 1, Index: 1}
	st := Stored{Log: Cursors{0: {Next: start}}, Named: map[string]Cursors{}, Queues: map[string]Queue{}}
	for _, c := range configure(text) {
		cursor := cursorfile.State{Next: start, Note: new(tally.Tally).Note()}
		if c.IsOnly {
			st.Log[0] = cursor
		} else {
			st.Named[c.Name] = Cursors{0: cursor.Reroute(c.Selects, start)}
		}
		st.Queues[c.Name] = Queue{}
		st.Roster = append(st.Roster, Entry{Name: c.Name, Traits: c.Traits, Sources: tally.BitsOf(c.Selects)})
	}
	return st
}

func describe(plan Plan) string {
	var parts []string
	for _, move := range plan.Unfinished {
		parts = append(parts, fmt.Sprintf("%s settles as %s", move.From, move.To))
	}
	for _, s := range plan.Sinks {
		words := []string{s.Name, [...]string{Added: "is added", Kept: "is kept", Renamed: "was " + s.Was}[s.Origin]}
		addIf := func(holds bool, text string) {
			if holds {
				words = append(words, text)
			}
		}
		doubts := [...]string{"", "(unknown)", "(other selection)", "(ambiguous)", "(queue in use)", "(unreadable)"}
		addIf(s.Doubt != NoDoubt, doubts[s.Doubt])
		addIf(s.HasIdentityOf != "", "and held as "+s.HasIdentityOf)
		addIf(!s.Loses.IsEmpty(), "and loses a source")
		addIf(len(s.LeavesLog) > 0, "leaves the log")
		addIf(s.ReturnsToLog, "returns to the log")
		addIf(s.IsOnly && s.Cursor != "", "stays named")
		parts = append(parts, strings.Join(words, " "))
	}
	for _, r := range plan.Removed {
		if r.HasCursor() {
			parts = append(parts, r.Name+" waits")
		} else {
			parts = append(parts, r.Name+" has its letters")
		}
	}
	return strings.Join(parts, "; ")
}

func TestThePlanForEachKindOfChange(t *testing.T) {
	asOf180 := func(st *Stored) {
		for i, e := range st.Roster {
			st.Roster[i] = Entry{Name: e.Name, Traits: Traits{Target: e.Target}}
		}
	}
	withoutRoster := func(st *Stored) { st.Roster = nil }
	park := func(st *Stored) {
		st.Named["x~y"] = st.Named["x"]
		delete(st.Named, "x")
	}
	moveQueue := func(st *Stored) {
		park(st)
		st.Queues = map[string]Queue{"y": {}}
	}
	for _, tc := range []struct {
		name, before, after string
		alter               func(*Stored)
		want                string
	}{
		{"a first start", "", "only=A", func(st *Stored) { st.Log = nil }, "default is added"},
		{"a restart", "only=A", "only=A", nil, "default is kept"},
		{"another URL", "x=A", "x=B", nil, "x is kept"},
		{"a second sink", "only=A", "default=A y=B", nil, "default is kept leaves the log; y is added"},
		{"a removal", "x=A y=B", "y=B", nil, "y is kept; x waits"},
		{"a removal whose cursor is lost", "x=A y=B", "y=B", func(st *Stored) { delete(st.Named, "x") }, "y is kept; x waits"},
		{
			"a removal long ago", "y=B", "y=B", func(st *Stored) { st.Queues["x"] = Queue{HasLetters: true} },
			"y is kept; x has its letters",
		},
		{"[sink] beside a removed sink", "default=A y=B", "only=A", nil, "default is kept stays named; y waits"},
		{"[sink] is replaced", "only=A", "y=B", nil, "y is added; default waits"},
		{"the first sink is chosen", "only=", "y=B", nil, "y is added; default has its letters"},
		{"the first sink selects only some", "only=", "y=B/1", nil, "y is added; default waits"},
		{"a gained source", "x=A/1 y=B", "x=A y=B", nil, "x is kept; y is kept"},
		{"a lost source", "x=A y=B", "x=A/1 y=B", nil, "x is kept and loses a source; y is kept"},

		{"a rename", "x=A z=B", "y=A z=B", nil, "y was x; z is kept"},
		{"two renames", "x=A z=B", "v=B w=A", nil, "v was z; w was x"},
		{"a swap of names", "x=A y=B/1", "y=A x=B/1", nil, "y is kept and held as x; x is kept and held as y"},
		{"the same after 1.8.0", "x=A y=B", "y=A x=B", asOf180, "y is kept and held as x; x is kept and held as y"},
		{"a repair of two URLs", "x=A y=B/1", "x=B y=A/1", nil, "x is kept; y is kept"},
		{"a shift of names", "x=A y=B", "y=A z=B", nil, "y is kept and held as x; z is added; x waits"},
		{"the target of a removed sink", "x=A y=B", "y=A", nil, "y is kept; x waits"},
		{"a new sink for a former target", "x=A", "x=B y=A", nil, "x is kept; y is added"},
		{"a second sink for one target", "x=A y=B", "x=A y=A", nil, "x is kept; y is kept"},
		{"a rename beside a twin", "x=A z=A", "y=A z=A", nil, "y was x; z is kept"},
		{"[sink] gets a name", "only=A", "y=A", nil, "y was default leaves the log"},
		{"[sink] again", "x=A", "only=A", nil, "default was x returns to the log"},
		{"a spool", "default=A", "only=", nil, "default is kept returns to the log"},

		{"a replacement", "x=A", "y=B", nil, "y is added; x waits"},
		{"another customer at one URL", "x=A/1", "y=A", nil, "y is added (other selection); x waits"},
		{"two customers at one URL", "x=A/1 z=A", "y=A/1 w=A", nil, "y was x; w was z"},
		{"a sink without a target", "x=", "y=", nil, "y is added; x waits"},
		{"a release without a roster", "x=A", "y=A", withoutRoster, "y is added (unknown); x waits"},
		{"one without selections", "x=A", "y=A", asOf180, "y is added (unknown); x waits"},
		{"the same name there", "only=A", "default=A", withoutRoster, "default is kept leaves the log"},
		{"two that are gone", "x=A z=A", "y=A", nil, "y is added (ambiguous); x waits; z waits"},
		{"two that are new", "x=A", "y=A z=A", nil, "y is added (ambiguous); z is added (ambiguous); x waits"},
		{
			"letters under the new name", "x=A", "y=A", func(st *Stored) { st.Queues["y"] = Queue{HasLetters: true} },
			"y is added (queue in use); x waits",
		},
		{"an empty queue there", "x=A", "y=A", func(st *Stored) { st.Queues["y"] = Queue{} }, "y was x"},
		{"an unreadable shard", "x=A", "y=A", func(st *Stored) { st.IsPartial = true }, "y is added (unreadable); x waits"},

		{"a crash before the DLQ has moved", "x=A", "y=A", park, "x~y settles as x; y was x"},
		{"the same, with the old name", "x=A", "x=A", park, "x~y settles as x; x is kept"},
		{"a crash after the DLQ has moved", "x=A", "y=A", moveQueue, "x~y settles as y; y is kept"},
		{
			"a crash before the named cursor had its tally", "only=A", "default=A",
			func(st *Stored) { st.Named["default"] = Cursors{0: {}} }, "default is kept leaves the log",
		},
	} {
		stored := storedAfter(tc.before)
		if tc.alter != nil {
			tc.alter(&stored)
		}
		if got := describe(Make(stored, configure(tc.after), Routes{})); got != tc.want {
			t.Errorf("%s:\n got %s\nwant %s", tc.name, got, tc.want)
		}
	}
}

func TestASinkKeepsAFormerSourceOnlyIfItHadIt(t *testing.T) {
	configured := configure("ledger=A vendor=B")
	for i := range configured {
		configured[i].Selects = record.SetOf(record.Source(7 + i))
		configured[i].Keeps = tally.SourceBits{0b11}
	}
	for name, alter := range map[string]func(*Stored){
		"by its cursor":                     func(st *Stored) { st.Roster = nil },
		"by the roster, if that is damaged": func(st *Stored) { st.Named["vendor"] = Cursors{0: {}} },
	} {
		stored := storedAfter("ledger=A vendor=B/1")
		alter(&stored)
		plan := Make(stored, configured, Routes{})
		if plan.Sinks[0].Sources != record.SetOf(0, 1, 7) || plan.Sinks[1].Sources != record.SetOf(1, 8) {
			t.Errorf("%s: the sinks take %v and %v", name, plan.Sinks[0].Sources, plan.Sinks[1].Sources)
		}
	}
}

func TestARemovedSinkWaitsForNeitherCopiesNorNewSources(t *testing.T) {
	routes := Routes{Fresh: tally.SourceBits{1 << 2}, Copies: tally.SourceBits{1 << 3}}
	got := Make(storedAfter("x=A y=B"), configure("y=B"), routes).Removed[0].Sources
	if !got.Has(1) || got.Has(2) || got.Has(3) {
		t.Errorf("it waits for %v", got)
	}
}

func TestAHeldSinkLeavesTheStoredSinksAlone(t *testing.T) {
	configured := configure("only=A")
	configured[0].IsHeld = true
	plan := Make(storedAfter("x=A"), configured, Routes{})
	if got := describe(plan); !plan.ChangesNothing || got != "default is added; x has its letters" {
		t.Errorf("got %q, and it changes nothing: %t", got, plan.ChangesNothing)
	}
}

func TestTheOnlySinkStaysNamedWhileItIsAheadForASource(t *testing.T) {
	st := storedAfter("default=x/1")
	cursor := st.Named["default"][0]
	oldest := cursor.Next
	cursor.Next.Index = 100
	st.Named["default"][0] = cursor.Reroute(record.SourceSet{}, oldest)
	if s := Make(st, configure("only=x"), Routes{}).Sinks[0]; s.ReturnsToLog {
		t.Error("the sink returns to the log's cursor, and would get 99 records again")
	}
}
