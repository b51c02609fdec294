// Package compaction is a part of package cluster, which programs use instead.
//
// It has the limits of a replicated queue's log. Its Log tracks the live data of a log whose messages are
// all in memory; the cluster's own store leaves them on disk.
package compaction

import (
	"cmp"
	"slices"

	"github.com/weir-agent/weir/weida/broker"
	"github.com/weir-agent/weir/weida/broker/journal"
)

const (
	// recordBytes is the approximate overhead of a record in the log.
	recordBytes = 64
	// StepBytes is added to the size of each log message: the fixed cost of reading a message
	// equals that of reading this many bytes. This matters because a new owner reads the whole log
	// before serving.
	StepBytes = 4 << 10
	// SlackBytes is how far a log may grow beyond twice its live data.
	SlackBytes = 16 << 20
	// moveBytes is the compaction budget per append, unless four times the append's size is larger.
	moveBytes = 1 << 20
	// PurgeBytes is the smallest obsolete prefix that is worth purging.
	PurgeBytes = 4 << 20
)

// Limit returns the maximum log size for a queue of maxBytes: twice the live data, plus space for
// compaction and settlements.
func Limit(maxBytes int64) int64 { return 4*maxBytes + 4*SlackBytes }

// Place is a position in the log. At is the sequence of the log message. Offset is the distance in
// bytes from where the log began when it was loaded, including StepBytes per message.
type Place struct {
	At     uint64
	Offset int
}

// entry is a message that the log must keep, or the id of a settled one.
type entry struct {
	Place
	seq      broker.Seq
	attempts uint64
	message  *broker.Message // nil once settled
	id       broker.ID       // zero if absent or evicted from the window
}

// Wrote records that a message of size bytes was appended to the log.
func (l *Log) Wrote(size int) { l.end += size + StepBytes }

func (e *entry) size() int {
	switch {
	case e.message != nil:
		return recordBytes + 2*len(e.id) + len(e.message.Body)
	case e.id != broker.ID{}:
		return recordBytes
	}
	return 0
}

// Log tracks the log of one queue. Create it with New.
type Log struct {
	window int
	order  []*entry // in log order
	bySeq  map[broker.Seq]*entry
	known  []*entry // settled, with an id, oldest first
	next   broker.Seq
	end    int // offset of the end of the log
	start  int // offset of its start
	live   int // bytes of live data
}

// New returns an empty Log. window is the number of settled ids to keep: 0 means
// broker.DefaultWindow, and a negative value means none.
func New(window int) Log {
	if window == 0 {
		window = broker.DefaultWindow
	}
	return Log{window: max(window, 0), bySeq: map[broker.Seq]*entry{}, next: 1}
}

func (l *Log) track(e *entry) *entry {
	l.order = append(l.order, e)
	l.bySeq[e.seq] = e
	l.live += e.size()
	return e
}

// Load resets l from a replayed log and returns the state of the queue.
func (l *Log) Load(f *journal.Fold, places map[broker.Seq]Place, end int) broker.State {
	*l = New(cmp.Or(l.window, -1))
	l.next, l.end = f.Next(), end
	state := broker.State{Messages: f.Messages(), Next: f.Next()}
	for _, known := range f.IDs(l.window) {
		state.IDs = append(state.IDs, known.ID)
		l.known = append(l.known, l.track(&entry{Place: places[known.Seq], seq: known.Seq, id: known.ID}))
	}
	for _, m := range state.Messages {
		l.track(&entry{
			Place: places[m.Seq], seq: m.Seq, attempts: m.Attempts, message: m.Message,
			id: m.Message.KnownID(),
		})
	}
	slices.SortStableFunc(l.order, func(a, b *entry) int { return cmp.Compare(a.At, b.At) })
	return state
}

// Apply records that op was stored at the given place.
func (l *Log) Apply(op broker.Op, at Place) {
	l.next = max(l.next, op.Seq+1)
	e := l.bySeq[op.Seq]
	switch {
	case op.Kind == broker.OpAdmit:
		l.track(&entry{Place: at, seq: op.Seq, message: op.Message, id: op.Message.KnownID()})
	case op.Kind == broker.OpAttempt && e != nil:
		e.attempts = max(e.attempts, op.Attempt)
	case op.Kind == broker.OpSettle && e != nil && e.message != nil:
		l.settle(e)
	}
}

func (l *Log) settle(e *entry) {
	l.live -= e.size()
	e.message = nil
	if e.id == (broker.ID{}) || l.window == 0 {
		e.id = broker.ID{}
		delete(l.bySeq, e.seq)
		return
	}
	l.live += e.size()
	if l.known = append(l.known, e); len(l.known) > l.window {
		oldest := l.known[0]
		l.known = l.known[1:]
		l.live -= oldest.size()
		oldest.id = broker.ID{}
		delete(l.bySeq, oldest.seq)
	}
}

// Old returns the oldest entries and the records that copy them, or nil if the log needs no
// compaction. appended is the size of the last step in bytes.
func (l *Log) Old(appended int) (records [][]byte, from []*entry) {
	l.trim()
	if l.end-l.start <= 2*l.live+SlackBytes {
		return nil, nil
	}
	var ids []journal.KnownID
	budget := max(moveBytes, 4*appended)
	for _, e := range l.order {
		if budget < 0 {
			break
		}
		budget -= e.size()
		if e.message != nil {
			records = journal.AppendMessage(records, e.seq, e.attempts, e.message)
		} else if e.id != (broker.ID{}) {
			ids = append(ids, journal.KnownID{Seq: e.seq, ID: e.id})
		}
		from = append(from, e)
	}
	return journal.AppendIDs(records, ids), from
}

// Moved records that the entries returned by Old have been copied.
func (l *Log) Moved(from []*entry, to Place) {
	l.order = l.order[len(from):]
	for _, e := range from {
		if e.size() > 0 {
			e.Place = to
			l.order = append(l.order, e)
		}
	}
}

// trim drops obsolete entries from the front.
func (l *Log) trim() {
	n := 0
	for n < len(l.order) && l.order[n].size() == 0 {
		n++
	}
	clear(l.order[:n])
	l.order = l.order[n:]
}

// Front returns the first Place that is still needed, and whether the prefix before it is worth
// purging.
func (l *Log) Front(end Place) (first Place, worth bool) {
	l.trim()
	first = end
	if len(l.order) > 0 {
		first = l.order[0].Place
	}
	return first, first.Offset-l.start >= PurgeBytes
}

// Removed records that the log was purged up to a place returned by Front.
func (l *Log) Removed(first Place) { l.start = first.Offset }

// End returns the Place.Offset of the end of the log.
func (l *Log) End() int { return l.end }

// Next returns the seq of the queue's next message.
func (l *Log) Next() broker.Seq { return l.next }

// Window returns the maximum number of settled ids kept.
func (l *Log) Window() int { return l.window }
