package tally

import (
	"encoding/binary"
	"slices"

	"github.com/weir-agent/weir/internal/storage/cursorfile"
	"github.com/weir-agent/weir/internal/storage/segfile"
)

// A stored tally is a sequence of uvarints: the version, the number of spans, the number of runs, and then the
// values in the order of fields and of trailer. The number of coverages and their values follow, then the unused
// values, and then those of departures.
const version = 1

// Versions 1.7.0 and 1.8.0 store the state of a copy between sinks: two sets of sources, and a number of parts with
// their values. It is skipped, and written as zeros. Whatever follows the departures is skipped too.
const (
	unusedSetValues  = 8
	unusedPartValues = 7
)

// fields calls visit for each stored value.
func (t *Tally) fields(visit func(*uint64)) {
	each := func(values ...*uint64) {
		for _, v := range values {
			visit(v)
		}
	}
	each(&t.Since, &t.Acknowledged, &t.Gaps, &t.Sources)
	each(&t.At.Segment, &t.At.Index, &t.From.Segment, &t.From.Index, &t.Rerouted.Segment, &t.Rerouted.Index)
	each(&t.Store.Letters, &t.Store.Locked, &t.Store.Damages, &t.Store.AcknowledgedDamages, &t.Store.Closed)
	for kind := range kinds {
		each(&t.Total[kind], &t.Unacknowledged[kind])
	}
	for i := range t.Spans {
		s := &t.Spans[i]
		each((*uint64)(&s.Kind), &s.Time, &s.From.Segment, &s.From.Index, &s.To.Segment, &s.To.Index)
	}
	for i := range t.Runs {
		visit(&t.Runs[i])
	}
}

// trailer calls visit for the values that version 1.2.0 lacks. That version ignores them, and omits them when it
// stores the tally, so they are never out of date.
func (t *Tally) trailer(visit func(*uint64)) {
	visit(&t.Delivered)
	visit(&t.Store.Unknown)
	visit(&t.Store.AcknowledgedUnknown)
}

// coverages calls visit for the values that version 1.5.0 lacks. It treats them as version 1.2.0 treats the trailer.
func (t *Tally) coverages(visit func(*uint64)) {
	for i := range t.Coverages {
		past := &t.Coverages[i]
		for word := range past.Sources {
			visit(&past.Sources[word])
		}
		visit(&past.From.Segment)
		visit(&past.From.Index)
	}
}

// departures calls visit for the values that version 1.7.0 lacks, and treats in the same way.
func (t *Tally) departures(visit func(*uint64)) {
	visit(&t.Withdrawn)
	visit(&t.Removing.Letters)
	for _, at := range []*segfile.Position{&t.Removing.First, &t.Removing.Last} {
		visit(&at.Segment)
		visit(&at.Index)
	}
}

// Note returns the stored form of t.
func (t *Tally) Note() cursorfile.Note {
	b := append(make([]byte, 0, 128), version, byte(len(t.Spans)), byte(len(t.Runs)))
	write := func(v *uint64) { b = binary.AppendUvarint(b, *v) }
	t.fields(write)
	if t.Inferred {
		return cursorfile.Note{Data: b}
	}
	t.trailer(write)
	hasDepartures := t.Withdrawn > 0 || t.Removing.Letters > 0
	if len(t.Coverages) > 0 || hasDepartures {
		b = append(b, byte(len(t.Coverages)))
		t.coverages(write)
	}
	if hasDepartures {
		b = append(b, make([]byte, unusedSetValues+1)...)
		t.departures(write)
	}
	return cursorfile.Note{Data: b}
}

// Of returns the tally of a cursor. If the cursor has none that this version can read, it returns an empty one
// that begins at the cursor, and false.
func Of(cursor cursorfile.State) (Tally, bool) {
	end := cursor.Next
	if n := len(cursor.Finished); n > 0 {
		end = cursor.Finished[n-1].To
	}
	t, ok := parse(cursor.Note.Data)
	if !ok {
		t = Tally{At: cursor.Next, From: cursor.Next}
		t.Add(Outcome{Kind: Mixed, Ranges: cursor.Finished}, 0)
		return t, false
	}
	if cursor.Note.Stale {
		t.Gaps++
		t.Store.Closed = 0
		t.Add(Outcome{Kind: Mixed, Ranges: Ranges{{From: t.At, To: end}}}, 0)
		t.At = cursor.Next
	}
	return t, true
}

func parse(b []byte) (t Tally, ok bool) {
	if len(b) < 3 || b[0] != version {
		return t, false
	}
	t.Spans = make([]Span, b[1])
	t.Runs = make([]uint64, b[2])
	b = b[3:]
	ok = true
	read := func(v *uint64) {
		value, n := binary.Uvarint(b)
		if n <= 0 {
			ok = false
			return
		}
		*v = value
		b = b[n:]
	}
	t.fields(read)
	// Version 1.8.0 stores spans of inherited letters, which would displace the spans that tell of a loss.
	t.Spans = slices.DeleteFunc(t.Spans, func(s Span) bool { return s.Kind == Inherited })
	if len(b) == 0 {
		t.Inferred = true
		t.Delivered = t.Total[Passed] + t.Total[Inherited]
		return t, ok
	}
	t.trailer(read)
	if len(b) > 0 {
		t.Coverages = make([]Coverage, b[0])
		b = b[1:]
		t.coverages(read)
	}
	skip := func(values int) {
		for range values {
			read(new(uint64))
		}
	}
	if len(b) > 0 {
		skip(unusedSetValues)
	}
	if len(b) > 0 {
		parts := int(b[0])
		b = b[1:]
		skip(parts * unusedPartValues)
	}
	if len(b) > 0 {
		t.departures(read)
	}
	return t, ok
}
