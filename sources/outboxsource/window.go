package outboxsource

import (
	"time"

	"github.com/weir-agent/weir/engine/tracking"
)

const (
	// windowRows is how many rows are on their way while the sinks keep confirming.
	windowRows = 4000
	// widenAfter is how long a full window may go without a confirmation.
	widenAfter = time.Second
	// maxHeldBytes limits the copies of the unconfirmed rows. The last fetch may exceed it.
	maxHeldBytes = 256 << 20
)

// version tells a row from a later one with the same key, and from itself after an update.
type version struct{ key, xmin string }

// row is a row that has been read.
type row struct {
	version
	created string    // as text, or null
	since   time.Time // when it began to wait
	number  tracking.Number
	size    int    // of its copy
	listing uint64 // the last one that had it
	// isUnsendable is set if its body is NULL, empty or too large.
	isUnsendable bool
}

// window knows the rows that have been read, and decides how many more may be. It does no I/O.
//
//	a row is     in                 until
//	unconfirmed  present, copies    every sink has confirmed it, it is gone from the table, or the term ends
//	confirmed    present, finishing it has been deleted or marked
//	superseded   copies             its copy is confirmed, or the term ends; the table has another version
type window struct {
	maxRows   int
	present   map[string]*row // by key
	copies    map[tracking.Number]*row
	finishing []*row
	bytes     int // of copies
	listing   uint64

	// The copies from firstRecent on are recent. Only those take up room, and there may be allowance of them.
	firstRecent, next tracking.Number
	recent, allowance int
	movedAt           time.Time // of the last confirmation or read
}

func newWindow(maxRows int) *window {
	w := &window{maxRows: maxRows}
	w.endTerm()
	return w
}

// endTerm forgets the copies. It keeps the confirmed rows, so that the next term does not send them again.
func (w *window) endTerm() {
	present := map[string]*row{}
	for _, r := range w.finishing {
		if w.present[r.key] == r {
			present[r.key] = r
		}
	}
	*w = window{
		maxRows: w.maxRows, present: present, copies: map[tracking.Number]*row{}, finishing: w.finishing,
		listing: w.listing, allowance: windowRows,
	}
}

// add notes a row whose copy has been stored.
func (w *window) add(r *row, now time.Time) {
	w.present[r.key] = r
	w.copies[r.number] = r
	w.bytes += r.size
	w.next = r.number + 1
	w.recent++
	w.movedAt = now
}

func (w *window) removeCopy(r *row) {
	delete(w.copies, r.number)
	w.bytes -= r.size
	if r.number >= w.firstRecent {
		w.recent--
	}
}

// confirm notes the copies that need no sink any more.
func (w *window) confirm(numbers []tracking.Number, now time.Time) {
	for _, number := range numbers {
		r := w.copies[number]
		if r == nil {
			continue
		}
		w.removeCopy(r)
		w.movedAt = now
		w.allowance = windowRows
		if !w.isSuperseded(r) {
			w.finishing = append(w.finishing, r)
		}
	}
}

func (w *window) isSuperseded(r *row) bool { return w.present[r.key] != r }

// finished forgets the first n rows of finishing.
func (w *window) finished(n int) {
	for _, r := range w.finishing[:n] {
		if !w.isSuperseded(r) {
			delete(w.present, r.key)
		}
	}
	w.finishing = append([]*row(nil), w.finishing[n:]...)
}

// limit returns the name of the limit that is reached, or "".
func (w *window) limit() string {
	switch {
	case len(w.copies)+len(w.finishing) >= w.maxRows:
		return "max_rows"
	case w.bytes >= maxHeldBytes:
		return "256 MiB"
	}
	return ""
}

// room returns how many rows may be read. open counts the copies that wait in the WAL; those in a dead-letter queue
// take up no room.
func (w *window) room(open int) int {
	if w.limit() != "" {
		return 0
	}
	free := w.maxRows - len(w.copies) - len(w.finishing)
	return max(min(w.allowance-min(w.recent, open), free), 0)
}

func (w *window) isStuck(now time.Time) bool { return now.Sub(w.movedAt) >= widenAfter }

// widenIfStuck makes room for half as many rows again, if the window is full and nothing is confirmed. The drain can
// tell failing rows from an outage only by a later row that is accepted, so it must get one.
func (w *window) widenIfStuck(open int, now time.Time) {
	if w.room(open) > 0 || w.limit() != "" || !w.isStuck(now) {
		return
	}
	w.firstRecent = w.next
	w.recent = 0
	w.allowance = max(windowRows, len(w.copies)/2)
}

// beginListing must be called before the rows of a poll are passed to see.
func (w *window) beginListing() { w.listing++ }

// see notes that the table has a version of a row, and reports whether that has been read. The copy of another version
// is still sent, so that the row keeps its place in the order.
func (w *window) see(key, xmin []byte) (isRead bool) {
	r := w.present[string(key)]
	switch {
	case r == nil:
		return false
	case r.xmin != string(xmin):
		delete(w.present, r.key)
		return false
	}
	r.listing = w.listing
	return true
}

// unseen returns the unconfirmed rows that the present listing has not had.
func (w *window) unseen() (rows []*row) {
	for _, r := range w.copies {
		if r.listing != w.listing && !w.isSuperseded(r) {
			rows = append(rows, r)
		}
	}
	return rows
}

// forget removes unconfirmed rows that are gone from the table, and returns their copies.
func (w *window) forget(rows []*row) (numbers []tracking.Number) {
	for _, r := range rows {
		delete(w.present, r.key)
		w.removeCopy(r)
		numbers = append(numbers, r.number)
	}
	return numbers
}

// survey is the state of the rows that have been read.
type survey struct {
	open, held, dead int
	unsendable       int // among the dead
	// oldest is since when the oldest row that is not dead has waited, or zero.
	oldest time.Time
	// holdsSuperseded is set if a dead-letter queue has the copy of a row that has changed since.
	holdsSuperseded bool
}

func (w *window) survey(unfinished []tracking.Copy) (s survey) {
	waits := func(r *row) {
		if s.oldest.IsZero() || r.since.Before(s.oldest) {
			s.oldest = r.since
		}
	}
	for _, r := range w.finishing {
		waits(r)
	}
	for _, c := range unfinished {
		r := w.copies[c.Number]
		switch {
		case r == nil:
		case w.isSuperseded(r):
			s.holdsSuperseded = s.holdsSuperseded || c.State != tracking.Open
		case c.State == tracking.Dead:
			s.dead++
			if r.isUnsendable {
				s.unsendable++
			}
		case c.State == tracking.Held:
			s.held++
			waits(r)
		default:
			s.open++
			waits(r)
		}
	}
	return s
}
