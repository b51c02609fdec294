package progress

import (
	"cmp"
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
	expiring *pool
	named    *pool
	evicted  uint64
	bytes    int // the encoded size of all rows
	stamp    int64
	changed  map[Key]struct{} // since the last call to take
}

type row struct {
	Entry
	claim uint64        // the token of the latest claim in this run, or 0
	seen  int64         // Stamp, or the time of a later claim
	pool  *pool         // nil if no limit applies
	age   *list.Element // its place in the pool
}

// NewTable returns a table that holds up to limit Expiring entries, each for idle after its stamp,
// and as many Named ones for any time.
func NewTable(limit int, idle time.Duration) *Table {
	return &Table{
		limit: limit, idle: idle, rows: map[Key]*row{}, changed: map[Key]struct{}{},
		expiring: newPool(), named: newPool(),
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
		named, _ := r.Named()
		return r.Entry, cmp.Or(r.claim, named.Claim)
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
	_, named := e.Named()
	switch {
	case named:
		t.named.touch(r)
	case e.Life == Expiring:
		t.expiring.touch(r)
	default:
		r.leavePool()
	}
	if e.Life == Forgotten {
		r.claim = 0
	}
	return r
}

func (t *Table) dropLocked(r *row) {
	r.leavePool()
	t.bytes -= r.Bytes()
	delete(t.rows, r.Key)
	delete(t.changed, r.Key)
}

// evictLocked enforces the limits after a row was placed.
func (t *Table) evictLocked() {
	for _, p := range [...]*pool{t.expiring, t.named} {
		if p.rows > t.limit {
			t.dropLocked(p.nextToEvict())
			t.evicted++
		}
	}
}

// Expire forgets the Expiring entries that have been idle for too long.
func (t *Table) Expire(now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	before := now.Add(-t.idle).UnixNano()
	for _, rows := range t.expiring.byAge {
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

// Named returns the Named entries with that name, or all if it is empty, in no particular order.
func (t *Table) Named(name string) (entries []Entry) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, rows := range t.named.byAge {
		for at := rows.Front(); at != nil; at = at.Next() {
			r := at.Value.(*row)
			if n, _ := r.Named(); name == "" || n.Name == name {
				entries = append(entries, r.Entry)
			}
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
