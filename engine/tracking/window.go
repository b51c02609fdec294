package tracking

import "cmp"

// Size is a number of copies, and the bytes of their payloads.
type Size struct {
	Copies int
	Bytes  int64
}

const (
	// DefaultWindow is how many open copies a term may have. A drain can let a key or a record pass another only if it
	// sees both, and each sink reads at its own speed only within the window. So the window is far wider than the
	// requests in flight need.
	DefaultWindow = 50_000
	// The open copies take at most maxWindowBytes, and one part in windowShare of the WAL. The rest is for the records
	// that have no original elsewhere.
	maxWindowBytes = 256 << 20
	windowShare    = 4
)

// Window returns the limit of the open copies of a term. Those in a DLQ take no room.
func (s *Source) Window() Size {
	return Size{Copies: cmp.Or(s.opts.Window, DefaultWindow), Bytes: min(maxWindowBytes, s.wal.MaxBytes()/windowShare)}
}

// MaxCopyBytes returns the size of the largest copy for which the WAL is sure to have room once it is empty.
func (s *Source) MaxCopyBytes() int64 { return s.wal.MaxBytes() / 3 }

// Room returns what is left of the window. A source appends only while both figures are positive, so its last copy may
// exceed the bytes. Append itself does not refuse anything, and the figures are negative after an excess.
func (t *Term) Room() Size {
	window := t.source.Window()
	t.source.mu.Lock()
	defer t.source.mu.Unlock()
	return Size{Copies: window.Copies - t.counts[Open], Bytes: window.Bytes - t.openBytes}
}

// countLocked adds a copy to the counts of a lasting term, or takes it away if n is -1.
func (t *Term) countLocked(c *tracked, n int) {
	if t.err != nil || c.isGone() {
		return
	}
	state := c.state()
	t.counts[state] += n
	if state == Open {
		t.openBytes += int64(n * c.bytes)
	}
}
