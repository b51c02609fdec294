package sinkplan

import (
	"fmt"
	"maps"
	"slices"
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
		if isLimited {
			c.Sources = record.SetOf(1)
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
			st.Named[c.Name] = Cursors{0: cursor.Reroute(c.Sources, start)}
		}
		st.Queues[c.Name] = Queue{}
		st.Roster = append(st.Roster, Entry{Name: c.Name, Target: c.Target, IsOnly: c.IsOnly})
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
		addIf(s.Doubt != NoDoubt, [...]string{"", "(unknown)", "(ambiguous)", "(queue in use)", "(unreadable)"}[s.Doubt])
		addIf(s.TakesTargetOf != "", "at the target of "+s.TakesTargetOf)
		addIf(len(s.LeavesLog) > 0, "leaves the log")
		addIf(s.ReturnsToLog, "returns to the log")
		addIf(s.IsOnly && s.Cursor != "", "stays named")
		addIf(s.Gains != tally.SourceBits{}, fmt.Sprint("copies ", s.CopiesFrom))
		parts = append(parts, strings.Join(words, " "))
	}
	for _, name := range slices.Sorted(maps.Keys(plan.Removed)) {
		parts = append(parts, name+" ends")
	}
	for _, name := range plan.RemovedQueues {
		parts = append(parts, name+" gives its letters")
	}
	return strings.Join(parts, "; ")
}

func TestThePlanForEachKindOfChange(t *testing.T) {
	const xEnds = "x ends; x gives its letters"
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
		{"a first start", "", "only=A", func(st *Stored) { st.Log = nil }, "default is added copies []"},
		{"a restart", "only=A", "only=A", nil, "default is kept"},
		{"another URL", "x=A", "x=B", nil, "x is kept"},
		{"a second sink", "only=A", "default=A y=B", nil, "default is kept leaves the log; y is added copies [default]"},
		{"a removal", "x=A y=B", "y=B", nil, "y is kept; " + xEnds},
		{"a gained source", "x=A/1 y=B", "x=A y=B", nil, "x is kept copies [y]; y is kept"},
		{"a lost source", "x=A y=B", "x=A/1 y=B", nil, "x is kept; y is kept"},

		{"a rename", "x=A z=B", "y=A z=B", nil, "y was x; z is kept"},
		{"two renames", "x=A z=B", "v=B w=A", nil, "v was z; w was x"},
		{"a swap of names", "x=A y=B", "y=A x=B", nil, "y is kept at the target of x; x is kept at the target of y"},
		{
			"a shift of names", "x=A y=B", "y=A z=B", nil,
			"y is kept at the target of x; z is added at the target of y copies [y]; " + xEnds,
		},
		{"a second sink for one target", "x=A y=B", "x=A y=A", nil, "x is kept; y is kept"},
		{"a rename beside a twin", "x=A z=A", "y=A z=A", nil, "y was x; z is kept"},
		{"[sink] gets a name", "only=A", "y=A", nil, "y was default leaves the log"},
		{"[sink] again", "x=A", "only=A", nil, "default was x returns to the log"},
		{"[sink] with a gained source", "x=A/1", "only=A", nil, "default was x stays named copies []"},
		{"a spool", "default=A", "only=", nil, "default is kept returns to the log"},

		{"a replacement", "x=A", "y=B", nil, "y is added copies []; " + xEnds},
		{"a sink without a target", "x=", "y=", nil, "y is added copies []; " + xEnds},
		{"an earlier release", "x=A", "y=A", withoutRoster, "y is added (unknown) copies []; " + xEnds},
		{"the same name there", "only=A", "default=A", withoutRoster, "default is kept leaves the log"},
		{
			"two that are gone", "x=A z=A", "y=A", nil,
			"y is added (ambiguous) copies []; x ends; z ends; x gives its letters; z gives its letters",
		},
		{
			"two that are new", "x=A", "y=A z=A", nil,
			"y is added (ambiguous) copies [z]; z is added (ambiguous) copies [y]; " + xEnds,
		},
		{
			"letters under the new name", "x=A", "y=A", func(st *Stored) { st.Queues["y"] = Queue{HasLetters: true} },
			"y is added (queue in use) copies []; " + xEnds,
		},
		{"an empty queue there", "x=A", "y=A", func(st *Stored) { st.Queues["y"] = Queue{} }, "y was x"},
		{
			"an unreadable shard", "x=A", "y=A", func(st *Stored) { st.IsPartial = true },
			"y is added (unreadable) copies []; " + xEnds,
		},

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
		if got := describe(Make(stored, configure(tc.after))); got != tc.want {
			t.Errorf("%s:\n got %s\nwant %s", tc.name, got, tc.want)
		}
	}
}

func TestASinkThatMayBeRenamedCopiesOnlyFromSinksWithItsOrderKey(t *testing.T) {
	configured := configure("y=B same=C other=D")
	configured[2].OrderKey = "{.customer}"
	for before, want := range map[string][]string{
		"x=A same=C other=D": {"same"},
		"same=C other=D":     {"same", "other"},
	} {
		if got := Make(storedAfter(before), configured).Sinks[0].CopiesFrom; !slices.Equal(got, want) {
			t.Errorf("after %q, it copies from %v, want %v", before, got, want)
		}
	}
}

func TestAHeldSinkLeavesTheStoredSinksAlone(t *testing.T) {
	configured := configure("only=A")
	configured[0].IsHeld = true
	plan := Make(storedAfter("x=A"), configured)
	if got := describe(plan); !plan.ChangesNothing || got != "default is added; x gives its letters" {
		t.Errorf("got %q, and it changes nothing: %t", got, plan.ChangesNothing)
	}
}
