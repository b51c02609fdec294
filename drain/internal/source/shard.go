package source

import (
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// Shard is the least that a shard must offer. It has the methods of drain.Shard.
type Shard interface {
	Cursor() (wab.Position, []wab.Position)
	Confirm(pos wab.Position, marks []wab.Position)
	StoreCursor() error
	NewReader(from wab.Position) *wab.Reader
	Stats() wab.Stats
}

// cursor is all that the drain asks of a shard. The released interface Shard cannot grow, so cursorOf supplies
// whatever a caller's shard lacks.
type cursor interface {
	Shard
	ranging
	counting
	rerouting
}

// ranging lets the drain work ahead of the cursor. See wab.Shard for the methods.
type ranging interface {
	Finished() []wab.Range
	ConfirmRanges(pos wab.Position, marks []wab.Position, finished []wab.Range)
	SegmentStates(limit int) []wab.SegmentState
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

var _ ranging = (*wab.Shard)(nil)

type completedShard struct {
	Shard
	ranging
	counting
	rerouting
}

func cursorOf(s Shard) cursor {
	c := completedShard{Shard: s}
	c.ranging = ownOr[ranging](s, noRanging{s})
	c.counting = ownOr[counting](s, noCounting{c.ranging})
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

// noRanging forgets what is finished after the cursor, and knows only the newest segment.
type noRanging struct{ shard Shard }

func (noRanging) Finished() []wab.Range { return nil }

func (n noRanging) ConfirmRanges(pos wab.Position, marks []wab.Position, _ []wab.Range) {
	n.shard.Confirm(pos, marks)
}

func (n noRanging) SegmentStates(int) []wab.SegmentState {
	end := n.shard.Stats().Committed
	return []wab.SegmentState{{Number: end.Segment, Records: end.Index}}
}

type noCounting struct{ shard ranging }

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
