package schedule

import (
	"cmp"
	"slices"
	"time"
)

// fifo is the records that keep their order. They stay in it while they are sent.
//
// The first may be bad. So each time it has failed for Failure.Patience, one later record is tried, each
// time the next. If that is accepted, or none is left to try, those before it lose their place.
type fifo[K any] struct {
	entries []*Entry[K]
	since   time.Time // from when the patience is counted
	tried   int       // the index of the last later record that had a turn
	probing bool      // it is that record's turn
}

// next returns up to n records to send.
func (l *fifo[K]) next(n int) []*Entry[K] {
	if l.probing {
		return []*Entry[K]{l.entries[l.tried]}
	}
	return slices.Clone(l.entries[:min(n, len(l.entries))])
}

// find returns the index of e, or -1.
func (l *fifo[K]) find(e *Entry[K]) int {
	i, found := slices.BinarySearchFunc(l.entries, e, func(a, b *Entry[K]) int { return cmp.Compare(a.added, b.added) })
	if !found {
		return -1
	}
	return i
}

func (l *fifo[K]) remove(e *Entry[K]) {
	switch i := l.find(e); {
	case i == 0:
		*l = fifo[K]{entries: l.entries[1:]}
	case i > 0:
		l.entries = slices.Delete(l.entries, i, i+1)
		l.tried = min(l.tried, i-1)
		l.probing = false
	}
}

// takeBefore removes and returns the records before e, if e was sent ahead of them.
func (l *fifo[K]) takeBefore(e *Entry[K]) []*Entry[K] {
	if !l.probing || l.entries[l.tried] != e {
		return nil
	}
	before := l.entries[:l.tried]
	*l = fifo[K]{entries: l.entries[l.tried:]}
	return before
}

// failed notes the failure of what next returned. It removes and returns the records that lose their place.
func (l *fifo[K]) failed(f Failure) []*Entry[K] {
	if l.probing || l.since.IsZero() {
		l.probing = false
		l.since = f.End
		return nil
	}
	if f.End.Sub(l.since) < f.Patience {
		return nil
	}
	l.tried++
	if l.tried < len(l.entries) {
		l.probing = true
		return nil
	}
	all := l.entries
	*l = fifo[K]{}
	return all
}
