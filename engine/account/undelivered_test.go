package account

import (
	"slices"
	"strings"
	"testing"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/storage/cursorfile"
	"github.com/weir-agent/weir/internal/storage/lineage"
	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

func at(index uint64) wab.Position { return wab.Position{Segment: 1, Index: index} }

// openWithTen returns an account with ten records in its log, and their letters.
func openWithTen(t *testing.T, kind deadletter.Kind) (*Account, []deadletter.Letter) {
	o := open(t, t.TempDir())
	write(t, o, 0, strings.Repeat(strings.Repeat("x", 100)+" ", 10))
	o.Cursors = []Cursor{o.Log.Shards()[0]}
	a := Open(o)
	reader := a.shards[0].NewReader(wab.Position{})
	defer reader.Close()
	records, err := reader.Next(nil, 10, 1<<20, wab.Position{})
	must(t, err)
	var letters []deadletter.Letter
	for _, r := range records {
		letters = append(letters, deadletter.Letter{Record: r}.As(kind))
	}
	return a, letters
}

func TestEachStepOfASpillLeavesTheBacklogAsItIs(t *testing.T) {
	a, letters := openWithTen(t, deadletter.Spilled)
	inLog := a.Undelivered().LimitBytes()
	want := func(step string, records int64) {
		t.Helper()
		u := a.Undelivered()
		b, _ := a.Balance(nil)
		if u.Backlog(0).Records != records || u.ToSend() != records || b.Waiting != records || b.Stored != 10 {
			t.Errorf("%s: the backlog is %+v, %d are to send, and the balance is %+v", step, u.Backlog(0), u.ToSend(), b)
		}
		if n := u.LimitBytes(); n > inLog || n < records*100 {
			t.Errorf("%s: the backlog has %d bytes, and had %d in the log", step, n, inLog)
		}
	}
	must(t, a.opts.Letters.Add(t.Context(), letters[2:]...))
	want("the letters are stored", 10)
	a.shards[0].Settle(at(1), nil, []wab.Range{{From: at(3), To: at(11)}}, []tally.Outcome{{Kind: tally.Passed, Records: 8}})
	want("they are finished after the cursor", 10)
	a.shards[0].Settle(at(11), nil, nil, []tally.Outcome{{Kind: tally.Accepted, Records: 2}})
	want("the cursor has passed them", 8)
}

func TestParkedRecordsAreToSendButNotBacklog(t *testing.T) {
	for kind, toSend := range map[deadletter.Kind]int64{
		deadletter.Dead: 0, deadletter.Requeued: 10, deadletter.Failed: 10, deadletter.Blocked: 10,
	} {
		a, letters := openWithTen(t, kind)
		must(t, a.opts.Letters.Add(t.Context(), letters...))
		a.shards[0].Settle(at(11), nil, nil, []tally.Outcome{{Kind: tally.Passed, Records: 10}})
		u := a.Undelivered()
		if u.ToSend() != toSend || u.HasWork() != (toSend > 0) || u.Backlog(0) != (Backlog{}) || u.Queue().Records != 10 {
			t.Errorf("kind %d: %d to send, the backlog %+v, and the queue %+v", kind, u.ToSend(), u.Backlog(0), u.Queue())
		}
	}
}

func TestOnlyProofKeepsALetterFromASuccessor(t *testing.T) {
	const run = 0x00112233445566aa
	letter := deadletter.Letter{}
	letter.Segment, letter.Index, letter.Source = "shard_00/seg_00000001-00112233445566aa.wab.sealed", 5, 1
	cursor := func(change func(*cursorfile.State, *tally.Tally)) map[int]cursorfile.State {
		st, t := cursorfile.State{Next: at(9), Routes: []cursorfile.Route{{Source: 1}}}, tally.Tally{From: at(1)}
		t.AddRun(run)
		t.Sources = hashOf(record.SetOf(1))
		change(&st, &t)
		st.Note = t.Note()
		return map[int]cursorfile.State{0: st}
	}
	finished := cursor(func(*cursorfile.State, *tally.Tally) {})
	// recovered is the cursor of a later run, which found a segment of a run that was killed before it saved a tally.
	recovered := func(number, writer, records uint64) map[int]cursorfile.State {
		const laterRun = 7
		found := lineage.Segment{Name: segfile.Name{Number: number, Run: writer}, Records: records}
		return cursor(func(st *cursorfile.State, t *tally.Tally) {
			t.Runs = []uint64{laterRun}
			st.Lineage = lineage.New(lineage.Past{}, []lineage.Segment{found}, laterRun)
		})
	}
	keyed := drain.Options{OrderKey: "{.key}"}
	strict := drain.Options{OrderKey: "{.key}", NeverOvertake: true}
	type kinds = []deadletter.Kind
	waiting := kinds{deadletter.Requeued, deadletter.Failed, deadletter.Blocked, deadletter.Spilled}

	for name, tc := range map[string]struct {
		opts   drain.Options
		former map[int]cursorfile.State
		inLog  bool
		gets   kinds
	}{
		"a new sink":                 {opts: keyed, gets: waiting},
		"one that never overtakes":   {opts: strict, gets: append(kinds{deadletter.Dead}, waiting...)},
		"it has the record in a log": {opts: strict, inLog: true},
		"it has finished the record": {opts: strict, former: finished},
		"and keeps no order":         {former: finished, gets: kinds{deadletter.Requeued}},
		"it has discarded the record": {
			opts: keyed, gets: kinds{deadletter.Requeued},
			former: cursor(func(_ *cursorfile.State, t *tally.Tally) {
				t.Add(tally.Outcome{Kind: tally.Discarded, Records: 1, Ranges: tally.Ranges{tally.Run(at(5), 1)}}, 0)
			}),
		},
		"it has forgotten what became of the record": {
			opts: keyed, gets: kinds{deadletter.Requeued},
			former: cursor(func(_ *cursorfile.State, t *tally.Tally) {
				t.Add(tally.Outcome{Kind: tally.Mixed, Ranges: tally.Ranges{tally.Run(at(5), 1)}}, 0)
			}),
		},
		"it was added later": {
			opts: keyed, gets: waiting, former: cursor(func(_ *cursorfile.State, t *tally.Tally) { t.From = at(6) }),
		},
		"it has gained another source since": {
			opts:   keyed,
			former: cursor(func(_ *cursorfile.State, t *tally.Tally) { t.Reroute(record.SetOf(1), record.SetOf(1, 2), at(6)) }),
		},
		"it has gained this source since": {
			opts: keyed, gets: waiting,
			former: cursor(func(_ *cursorfile.State, t *tally.Tally) { t.Reroute(record.SetOf(2), record.SetOf(1, 2), at(6)) }),
		},
		"it had other sources": {
			opts: keyed, gets: waiting, former: cursor(func(st *cursorfile.State, t *tally.Tally) {
				st.Routes[0].Source = 2
				t.Sources = hashOf(record.SetOf(2))
			}),
		},
		"a crash has left its new routes with the old tally": {
			opts: keyed, gets: waiting,
			former: cursor(func(_ *cursorfile.State, t *tally.Tally) { t.Sources = hashOf(record.SetOf(2)) }),
		},
		"its cursor is before the record": {
			opts: keyed, gets: waiting, former: cursor(func(st *cursorfile.State, _ *tally.Tally) { st.Next = at(5) }),
		},
		"the record is from another directory": {
			opts: keyed, gets: waiting, former: cursor(func(_ *cursorfile.State, t *tally.Tally) { t.Runs = []uint64{7} }),
		},
		"the record's run was killed early":  {opts: keyed, former: recovered(1, run, 5)},
		"a copy of its segment was shorter":  {opts: keyed, former: recovered(1, run, 4), gets: waiting},
		"another run wrote its number there": {opts: keyed, former: recovered(1, run+1, 5), gets: waiting},
	} {
		successor := NewSuccessor(record.SetOf(1), tc.opts, tc.former, tally.SourceBits{},
			func(*deadletter.Letter) bool { return tc.inLog })
		other := NewSuccessor(record.SetOf(2), strict, nil, tally.SourceBits{}, func(*deadletter.Letter) bool { return false })
		for _, kind := range append(kinds{deadletter.Dead}, waiting...) {
			got := transfer(letter.As(kind), []*Successor{successor, other})
			wantsIt := slices.Contains(tc.gets, kind)
			stays := kind == deadletter.Dead && !wantsIt
			if slices.Equal(got.To, []int{0}) != wantsIt || len(got.To) > 1 || got.Stays != stays {
				t.Errorf("%s: a letter of kind %d goes to %v, and stays: %t", name, kind, got.To, got.Stays)
			}
		}
	}
}
