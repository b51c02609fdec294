package source

import (
	"math"
	"time"

	"github.com/weir-agent/weir/internal/base/turn"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// Log is one sink's view of a shard. Open, Confirm and Discard belong to one goroutine. The other methods are safe for
// concurrent use.
type Log struct {
	shard  cursor
	number int
	config Config
	// oldBoundaries are the ends of a previous run's batches. They stay in the cursor until those batches are
	// admitted again.
	oldBoundaries []wab.Position
}

// New does no I/O.
func New(shard Shard, config Config) *Log {
	return &Log{shard: cursorOf(shard), number: shard.Stats().Shard, config: config}
}

// Number returns the number of the shard.
func (l *Log) Number() int { return l.number }

// Stats returns the statistics of the shard.
func (l *Log) Stats() wab.Stats { return l.shard.Stats() }

// Checkpoint is a sink's progress in a shard.
type Checkpoint struct {
	// Cursor is the position before which every record is acknowledged.
	Cursor wab.Position
	// Acked is what is acknowledged after Cursor.
	Acked tally.Ranges
	// Boundaries are the ends of the batches after Cursor.
	Boundaries []wab.Position
	// Outcomes say what became of the records that were acknowledged since the previous checkpoint.
	Outcomes []tally.Outcome
}

// Open returns the last checkpoint, and a Batcher that starts there. The caller must call its Run.
func (l *Log) Open(t turn.Turn) (*Batcher, Checkpoint) {
	at, boundaries := l.shard.Cursor()
	acked := l.shard.Finished()
	l.oldBoundaries = boundaries
	batcher := &Batcher{
		number: l.number, turn: t, config: l.config, limit: l.config.Router.Batch,
		reader: l.ruleReader(at), boundaries: boundaries, acked: acked, end: at,
	}
	return batcher, Checkpoint{Cursor: at, Acked: tally.Union(acked), Boundaries: boundaries}
}

// OpenAt returns a second Batcher, which starts at a position after the cursor. The caller must call its Run, and
// must disregard what it reads before the cursor, because those segments can be recycled.
func (l *Log) OpenAt(at wab.Position, t turn.Turn) *Batcher {
	return &Batcher{
		number: l.number, turn: t, config: l.config, limit: l.config.Router.Batch, reader: l.ruleReader(at), end: at,
	}
}

// Linger returns Config.Linger.
func (l *Log) Linger() time.Duration { return l.config.Linger }

// StoredAt is Config.StoredAt.
func (l *Log) StoredAt(r *record.Record) time.Time { return l.config.StoredAt(r) }

// ArrivedLate is Config.ArrivedLate.
func (l *Log) ArrivedLate(r *record.Record) bool { return l.config.ArrivedLate(r) }

func (l *Log) reader(from wab.Position) *shardReader {
	r := &shardReader{Reader: l.shard.NewReader(from)}
	r.OnlySet(l.config.Sources)
	if l.shard.Rewound(from) {
		r.shard = l.shard
	}
	return r
}

func (l *Log) ruleReader(from wab.Position) *ruleReader {
	return &ruleReader{shardReader: l.reader(from), rules: l.config.Rules}
}

// Confirm hands a checkpoint to the shard, which saves it within its cursor interval. It does no I/O.
func (l *Log) Confirm(c Checkpoint) {
	newest := c.Cursor
	if n := len(c.Boundaries); n > 0 {
		newest = c.Boundaries[n-1]
	}
	for len(l.oldBoundaries) > 0 && !newest.Before(l.oldBoundaries[0]) {
		l.oldBoundaries = l.oldBoundaries[1:]
	}
	l.shard.Settle(c.Cursor, append(c.Boundaries, l.oldBoundaries...), c.Acked, c.Outcomes)
}

// SaveCursor makes the last checkpoint durable.
func (l *Log) SaveCursor() error { return l.shard.StoreCursor() }

// Unacked returns the committed records that the last checkpoint does not cover. It does no I/O.
func (l *Log) Unacked() tally.Ranges {
	acked := tally.Union(l.shard.Finished()) // first, because the cursor may pass these ranges
	at, _ := l.shard.Cursor()
	return tally.Ranges{{From: at, To: l.shard.Stats().Committed}}.Without(acked)
}

// AckedAhead counts the records after the cursor that the last checkpoint covers. It does no I/O.
func (l *Log) AckedAhead() int64 {
	return int64(l.Layout().Within(tally.Union(l.shard.Finished())).Count())
}

// Redelivered counts accepted letters of any shard, and calls remove to take them out of the dead-letter store.
func (l *Log) Redelivered(letters []record.Record, remove func() error) error {
	return l.shard.Redelivered(letters, remove)
}

// GivenUp is like Redelivered for letters that have expired or are discarded.
func (l *Log) GivenUp(kind tally.Kind, letters []record.Coordinate, remove func() error) error {
	return l.shard.GivenUp(kind, letters, remove)
}

// Layout returns the committed records. It does no I/O.
func (l *Log) Layout() (all Layout) {
	end := l.shard.Stats().Committed
	for _, seg := range l.shard.SegmentStates(math.MaxInt) {
		from := wab.Position{Segment: seg.Number, Index: 1}
		if to := Earlier(wab.Position{Segment: seg.Number, Index: seg.Records + 1}, end); from.Before(to) {
			all = append(all, wab.Range{From: from, To: to})
		}
	}
	return all
}

// End returns the position after the newest record. It does no I/O.
func (l *Log) End() wab.Position { return l.Layout().End() }
