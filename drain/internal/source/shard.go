package source

import (
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// Shard is the least that a shard must offer. See wab.Shard for the methods.
type Shard interface {
	Cursor() (wab.Position, []wab.Position)
	Finished() []wab.Range
	ConfirmRanges(pos wab.Position, marks []wab.Position, finished []wab.Range)
	StoreCursor() error
	NewReader(from wab.Position) *wab.Reader
	SegmentStates(limit int) []wab.SegmentState
	Stats() wab.Stats
}

// cursor is all that the drain asks of a shard. A plain *wab.Shard keeps no tally and has one route, so cursorOf
// supplies what a shard lacks.
type cursor interface {
	Shard
	counting
	rerouting
}

// counting keeps a tally.
type counting interface {
	// Settle is like ConfirmRanges, and says what became of the records that were finished since the last call.
	Settle(pos wab.Position, marks []wab.Position, finished []wab.Range, outcomes []tally.Outcome)
	// Redelivered counts accepted letters of any shard, and calls remove to take them out of the store.
	Redelivered(letters []record.Record, remove func() error) error
	// GivenUp is like Redelivered for letters that have expired or are discarded.
	GivenUp(kind tally.Kind, letters []record.Coordinate, remove func() error) error
}

// rerouting belongs to a cursor that may have gone back for the records of another source.
type rerouting interface {
	// Received reports whether the sink got the record at pos before that.
	Received(source record.Source, pos wab.Position) bool
	// Rewound reports whether Received can be true at or after pos.
	Rewound(pos wab.Position) bool
}

type completedShard struct {
	Shard
	counting
	rerouting
}

func cursorOf(s Shard) cursor {
	c := completedShard{Shard: s}
	c.counting = ownOr[counting](s, noCounting{s})
	c.rerouting = ownOr[rerouting](s, noRerouting{})
	return c
}

// ownOr returns s if it has the methods of T, and otherwise the substitute.
func ownOr[T any](s Shard, substitute T) T {
	if own, ok := s.(T); ok {
		return own
	}
	return substitute
}

type noCounting struct{ shard Shard }

func (n noCounting) Settle(pos wab.Position, marks []wab.Position, finished []wab.Range, _ []tally.Outcome) {
	n.shard.ConfirmRanges(pos, marks, finished)
}

func (noCounting) Redelivered(_ []record.Record, remove func() error) error { return remove() }

func (noCounting) GivenUp(_ tally.Kind, _ []record.Coordinate, remove func() error) error {
	return remove()
}

type noRerouting struct{}

func (noRerouting) Received(record.Source, wab.Position) bool { return false }

func (noRerouting) Rewound(wab.Position) bool { return false }
