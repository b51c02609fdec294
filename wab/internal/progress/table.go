package progress

import (
	"container/list"
	"slices"
	"sync"
	"time"
)

// Table holds the progress whose records are on stable storage. It is safe for concurrent use, and
// does no I/O.
type Table struct {
	limit int
	idle  time.Duration

	mu       sync.Mutex
	rows     map[Key]*row
	byAge    map[uint64]*list.List // each owner's Expiring rows, oldest first
	expiring int
	evicted  uint64
	bytes    int // the encoded size of all rows
	stamp    int64
	changed  map[Key]struct{} // since the last call to take
}

type row struct {
	Entry
	claim uint64        // the only token that may write, or 0; not stored
	seen  int64         // Stamp, or the time of a later claim
	age   *list.Element // nil unless the row is Expiring
}

// NewTable returns a table that holds up to limit Expiring entries, each for idle after its stamp.
func NewTable(limit int, idle time.Duration) *Table {
	return &Table{
		limit: limit, idle: idle, rows: map[Key]*row{}, byAge: map[uint64]*list.List{}, changed: map[Key]struct{}{},
	}
}

// Stamp returns a stamp for now that is later than every other, even if the clock was set back.
func (t *Table) Stamp(now time.Time) int64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.stamp = max(t.stamp+1, now.UnixNano())
	return t.stamp
}

// Get returns k's entry and the token that claimed it. Both are zero if there is none.
func (t *Table) Get(k Key) (e Entry, claim uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r := t.rows[k]; r != nil && r.Life != Forgotten {
		return r.Entry, r.claim
	}
	return Entry{}, 0
}

// Claim reserves k for token. The claim is the writer's latest activity, so it does not expire
// between its question and its first record.
func (t *Table) Claim(k Key, token uint64, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	e := Entry{Key: k}
	if r := t.rows[k]; r != nil && r.Life != Forgotten {
		e = r.Entry
	}
	r := t.placeLocked(e)
	r.claim, r.seen = token, now.UnixNano()
	t.evictLocked()
}

// Apply replaces each writer's entry, unless the table has a later one.
func (t *Table) Apply(entries ...Entry) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, e := range entries {
		t.stamp = max(t.stamp, e.Stamp)
		if r := t.rows[e.Key]; r == nil || r.Stamp < e.Stamp {
			t.placeLocked(e).seen = e.Stamp
			t.changed[e.Key] = struct{}{}
			t.evictLocked()
		}
	}
}

// placeLocked makes e the entry of its key, and the youngest of its owner.
func (t *Table) placeLocked(e Entry) *row {
	r := t.rows[e.Key]
	if r == nil {
		r = new(row)
		t.rows[e.Key] = r
	} else {
		t.bytes -= r.Bytes()
	}
	r.Entry = e
	t.bytes += r.Bytes()
	switch {
	case e.Life != Expiring:
		t.unlistLocked(r)
	case r.age != nil:
		t.byAge[e.Owner].MoveToBack(r.age)
	default:
		if t.byAge[e.Owner] == nil {
			t.byAge[e.Owner] = list.New()
		}
		r.age = t.byAge[e.Owner].PushBack(r)
		t.expiring++
	}
	return r
}

func (t *Table) unlistLocked(r *row) {
	if r.age == nil {
		return
	}
	rows := t.byAge[r.Owner]
	if rows.Remove(r.age); rows.Len() == 0 {
		delete(t.byAge, r.Owner)
	}
	r.age = nil
	t.expiring--
}

func (t *Table) dropLocked(r *row) {
	t.unlistLocked(r)
	t.bytes -= r.Bytes()
	delete(t.rows, r.Key)
	delete(t.changed, r.Key)
}

// evictLocked enforces the limit at the cost of the owner with the most rows, so that an owner who
// invents writers displaces only its own.
func (t *Table) evictLocked() {
	if t.expiring <= t.limit {
		return
	}
	var most *list.List
	for _, rows := range t.byAge {
		if most == nil || rows.Len() > most.Len() {
			most = rows
		}
	}
	t.dropLocked(most.Front().Value.(*row))
	t.evicted++
}

// Expire forgets the Expiring entries that have been idle for too long.
func (t *Table) Expire(now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	before := now.Add(-t.idle).UnixNano()
	for _, rows := range t.byAge {
		for rows.Len() > 0 && rows.Front().Value.(*row).seen < before {
			t.dropLocked(rows.Front().Value.(*row))
		}
	}
}

// Kept returns the Kept entries of an owner, in no particular order.
func (t *Table) Kept(owner uint64) (entries []Entry) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, r := range t.rows {
		if r.Owner == owner && r.Life == Kept {
			entries = append(entries, r.Entry)
		}
	}
	return entries
}

// Counts returns the number of rows, and how many the limit has displaced.
func (t *Table) Counts() (rows int, evicted uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.rows), t.evicted
}

// take appends to dst the entries that changed since the last call, or all of them.
func (t *Table) take(dst []byte, all bool) []byte {
	t.mu.Lock()
	defer t.mu.Unlock()
	if all {
		dst = slices.Grow(dst, t.bytes)
		for _, r := range t.rows {
			dst = r.Append(dst)
		}
	} else {
		for k := range t.changed {
			dst = t.rows[k].Append(dst)
		}
	}
	t.changed = map[Key]struct{}{}
	return dst
}

// size returns the encoded size of all entries.
func (t *Table) size() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.bytes
}

// dropForgotten drops the Forgotten entries that take has returned.
func (t *Table) dropForgotten() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, r := range t.rows {
		if _, changed := t.changed[r.Key]; r.Life == Forgotten && !changed {
			t.dropLocked(r)
		}
	}
}
