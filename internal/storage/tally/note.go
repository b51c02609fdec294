package tally

import (
	"encoding/binary"

	"github.com/weir-agent/weir/internal/storage/cursorfile"
	"github.com/weir-agent/weir/internal/storage/segfile"
)

// A stored tally is a sequence of uvarints: the version, the number of spans, the number of runs, and then the
// values in the order of fields and of trailer. The number of coverages, their values and those of backfill follow,
// and then the number of copies, their values and those of departures, as far as they are needed. The lapses come last.
const version = 1

// maxNoteBytes is the limit of cursorfile.Note.
const maxNoteBytes = 4000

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

// backfill calls visit for the values that version 1.6.0 lacks, and treats in the same way.
func (t *Tally) backfill(visit func(*uint64)) {
	for _, set := range []*SourceBits{&t.Gained, &t.Backfilled} {
		for word := range set {
			visit(&set[word])
		}
	}
}

// copies calls visit for the values that version 1.7.0 lacks, and treats in the same way.
func (t *Tally) copies(visit func(*uint64)) {
	for i := range t.Copies {
		c := &t.Copies[i]
		for word := range c.Sources {
			visit(&c.Sources[word])
		}
		visit(&c.To.Segment)
		visit(&c.To.Index)
		var isWhole uint64
		if c.IsWhole {
			isWhole = 1
		}
		visit(&isWhole)
		c.IsWhole = isWhole == 1
	}
}

// departures calls visit for further values that version 1.7.0 lacks.
func (t *Tally) departures(visit func(*uint64)) {
	visit(&t.Withdrawn)
	visit(&t.Removing.Letters)
	for _, at := range []*segfile.Position{&t.Removing.First, &t.Removing.Last} {
		visit(&at.Segment)
		visit(&at.Index)
	}
}

// fields calls visit for each stored value after the number of ranges.
func (l *Lapse) fields(visit func(*uint64)) {
	for word := range l.Sources {
		visit(&l.Sources[word])
	}
	for i := range l.Ranges {
		r := &l.Ranges[i]
		for _, at := range []*segfile.Position{&r.From, &r.To} {
			visit(&at.Segment)
			visit(&at.Index)
		}
	}
}

// appendLapses appends those that fit. They only prevent duplicates, so they must not cost the cursor its note.
func appendLapses(note []byte, lapses []Lapse) []byte {
	for _, l := range lapses {
		stored := []byte{byte(len(l.Ranges))}
		l.fields(func(v *uint64) { stored = binary.AppendUvarint(stored, *v) })
		if len(note)+len(stored) <= maxNoteBytes {
			note = append(note, stored...)
		}
	}
	return note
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
	hasDepartures := t.Withdrawn > 0 || t.Removing.Letters > 0 || len(t.Lapses) > 0
	hasCopies := len(t.Copies) > 0 || hasDepartures
	hasBackfill := t.Gained.With(t.Backfilled) != SourceBits{} || hasCopies
	if len(t.Coverages) > 0 || hasBackfill {
		b = append(b, byte(len(t.Coverages)))
		t.coverages(write)
	}
	if hasBackfill {
		t.backfill(write)
	}
	if hasCopies {
		b = append(b, byte(len(t.Copies)))
		t.copies(write)
	}
	if hasDepartures {
		t.departures(write)
	}
	return cursorfile.Note{Data: appendLapses(b, t.Lapses)}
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
	if len(b) > 0 {
		t.backfill(read)
	}
	if len(b) > 0 {
		t.Copies = make([]Copy, b[0])
		b = b[1:]
		t.copies(read)
	}
	if len(b) > 0 {
		t.departures(read)
	}
	for ok && len(b) > 0 {
		l := Lapse{Ranges: make(Ranges, b[0])}
		b = b[1:]
		l.fields(read)
		t.Lapses = append(t.Lapses, l)
	}
	return t, ok
}
