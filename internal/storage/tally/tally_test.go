package tally

import (
	"math"
	"reflect"
	"slices"
	"testing"

	"github.com/weir-agent/weir/internal/storage/cursorfile"
	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/test/vfstest"
)

func at(index uint64) segfile.Position {
	return segfile.Position{Segment: math.MaxUint64 >> 2, Index: index}
}

// However many losses there are, the tally fits into a cursor, and no lost record passes for delivered.
func TestAFullTallyForgetsDetailsButNoLoss(t *testing.T) {
	var full Tally
	lost := func(n uint64) segfile.Position { return at(math.MaxUint32 - 1000 + 2*n) }
	for n := range uint64(300) {
		full.Add(Outcome{Kind: Expired + Kind(n%4), Records: 1 << 50, Ranges: Ranges{Run(lost(n), 1)}}, 1<<33)
		full.AddRun(math.MaxUint64 - n)
	}
	widest := Coverage{Sources: [4]uint64{1 << 63, 1 << 63, 1 << 63, 1 << 63}, From: lost(0)}
	full.Coverages = slices.Repeat([]Coverage{widest}, maxCoverages)
	for _, v := range full.tagged() {
		*v = math.MaxUint64
	}
	file := cursorfile.New(vfstest.NewDisk(), "cursor", 1, 0)
	if err := file.Save(cursorfile.State{Note: full.Note()}); err != nil {
		t.Fatal(err)
	}
	cursor, err := file.Load()
	if got, ok := Of(cursor); err != nil || !ok || !reflect.DeepEqual(got, full) {
		t.Fatalf("got %+v, %v", got, err)
	}
	for n := range uint64(300) {
		span, ok := full.SpanAt(lost(n))
		if recent := n > 300-maxSpans; !ok || recent && span.Kind != Expired+Kind(n%4) {
			t.Errorf("loss %d has the span %+v", n, span)
		}
	}
}

func TestAMergedSpanIsDoubtfulOnlyIfItMayHideDamage(t *testing.T) {
	for first, isDoubtful := range map[Kind]bool{
		Expired: false, Dropped: false, Damaged: true, Uncounted: true, Unreadable: true, Mixed: true,
	} {
		var full Tally
		full.Add(Outcome{Kind: first, Ranges: Ranges{Run(at(1), 1)}}, 1<<30)
		for n := range uint64(2 * maxSpans) {
			full.Add(Outcome{Kind: Expired, Ranges: Ranges{Run(at(3+2*n), 1)}}, 1<<30)
		}
		stored, _ := Of(cursorfile.State{Note: full.Note()})
		if got := stored.Doubtful().Has(at(1)); got != isDoubtful || !stored.Ranges(Mixed).Has(at(1)) {
			t.Errorf("kind %d: got the spans %+v", first, stored.Spans[:2])
		}
	}
}

func TestADoubtSurvivesTheSpansThatItTouches(t *testing.T) {
	deliberate := Span{Range: Run(at(3), 2), Kind: Mixed, Time: onPurpose}
	doubtful := Span{Range: Run(at(1), 2), Kind: Mixed}
	for _, spans := range [][]Span{{doubtful, deliberate}, {deliberate, doubtful}} {
		got := Tally{Spans: spans}
		got.Forget(nil) // It joins the spans that touch.
		if !got.Doubtful().Has(at(1)) {
			t.Errorf("got %+v", got.Spans)
		}
	}
}

func TestATallyKnowsNothingOfWhatItsCursorDidWithoutIt(t *testing.T) {
	note := (&Tally{At: at(5), Inferred: true}).Note()
	note.Stale = true
	got, _ := Of(cursorfile.State{Next: at(9), Note: note})
	if want := (Ranges{Run(at(5), 4)}); got.Gaps != 1 || !slices.Equal(got.Ranges(Mixed), want) {
		t.Errorf("got %+v", got)
	}
	for n := range len(note.Data) {
		got, ok := Of(cursorfile.State{Next: at(9), Note: cursorfile.Note{Data: note.Data[:n]}})
		if ok || got.From != at(9) {
			t.Errorf("the first %d bytes give %+v", n, got)
		}
	}
}

// Version 1.2.0 reads the start of a note, and stores only that.
func TestTheCountOfDeliveriesOnlyExtendsANote(t *testing.T) {
	var counted Tally
	counted.Add(Outcome{Kind: Accepted, Records: 100}, 0)
	counted.Add(Outcome{Kind: Passed, Records: 5}, 0)
	counted.Store = Store{Unknown: 4, AcknowledgedUnknown: 3}
	old := counted
	old.Inferred = true
	if got, want := counted.Note().Data, append(old.Note().Data, 100, 4, 3); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	if got, ok := Of(cursorfile.State{Note: counted.Note()}); !ok || got.Inferred || got.Queued() != 5 {
		t.Errorf("got %+v", got)
	}
	if got, ok := Of(cursorfile.State{Note: old.Note()}); !ok || !got.Inferred || got.Delivered != 105 {
		t.Errorf("from 1.2.0, got %+v", got)
	}
}

func TestTheCountOfWithdrawnRecordsOnlyExtendsANote(t *testing.T) {
	var before Tally
	before.Add(Outcome{Kind: Accepted, Records: 100}, 0)
	after := before
	after.Add(Outcome{Kind: Withdrawn, Records: 7}, 0)

	const noCoverages, noParts = 0, 0
	unusedSets := make([]byte, 8)
	noRemoval := make([]byte, 5)
	want := slices.Concat(before.Note().Data, []byte{noCoverages}, unusedSets, []byte{noParts, 7}, noRemoval)
	if got := after.Note().Data; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	got, ok := Of(cursorfile.State{Note: after.Note()})
	if !ok || got.Withdrawn != 7 || got.Total != before.Total {
		t.Errorf("got %+v", got)
	}
}

func TestWhatEarlierVersionsKnewAboutCopiesBetweenSinksIsSkipped(t *testing.T) {
	stored := Tally{Delivered: 100, Spans: []Span{{Kind: Inherited, Range: Run(at(1), 1)}, {Kind: Dropped, Range: Run(at(3), 1)}}}
	const noCoverages, twoParts, withdrawn = 0, 2, 7
	sets := slices.Repeat([]byte{0x81, 1}, 8)
	parts := slices.Repeat([]byte{9}, 2*7)
	noRemoval := make([]byte, 5)
	lapse := []byte{1, 2, 0, 0, 0, 1, 1, 1, 9}
	note := slices.Concat(stored.Note().Data, []byte{noCoverages}, sets, []byte{twoParts}, parts, []byte{withdrawn},
		noRemoval, lapse)
	got, ok := Of(cursorfile.State{Note: cursorfile.Note{Data: note}})
	if !ok || got.Delivered != 100 || got.Withdrawn != withdrawn || !slices.Equal(got.Spans, stored.Spans[1:]) {
		t.Errorf("got %+v", got)
	}
}

func TestOnlyATallyWithRulesHasTagsAndAnUnknownTagIsIgnored(t *testing.T) {
	var stored Tally
	if got := stored.Note().Data[0]; got != plainVersion {
		t.Errorf("a tally without rules has version %d", got)
	}
	stored.Add(Outcome{Kind: Filtered, Records: 7, Ranges: Ranges{Run(at(1), 7)}}, 1)
	note := stored.Note()
	note.Data = append(note.Data, 99, 5)
	if got, ok := Of(cursorfile.State{Note: note}); !ok || got.Filtered != 7 || len(got.Spans) > 0 {
		t.Errorf("got %+v, %t", got, ok)
	}
}
