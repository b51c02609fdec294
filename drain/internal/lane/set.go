package lane

import (
	"slices"
	"time"

	"github.com/weir-agent/weir/drain/internal/blame"
	"github.com/weir-agent/weir/drain/internal/route"
	"github.com/weir-agent/weir/drain/internal/send"
	"github.com/weir-agent/weir/drain/internal/source"
	"github.com/weir-agent/weir/wab"
)

// Set has the lanes of a shard. It is not safe for concurrent use.
type Set struct {
	shard    int
	sender   *send.Sender
	parked   func() int
	all      []*Lane
	byStream map[route.Stream]*Lane
}

// NewSet returns an empty set. parked returns the number of letters that wait in the store.
func NewSet(shard int, sender *send.Sender, parked func() int) *Set {
	return &Set{shard: shard, sender: sender, parked: parked, byStream: map[route.Stream]*Lane{}}
}

// Of returns the lane of a stream, which it adds if necessary.
func (s *Set) Of(stream route.Stream) *Lane {
	l := s.byStream[stream]
	if l == nil {
		l = &Lane{
			id: stream.In(s.shard), stream: stream, sender: s.sender,
			classifier: blame.NewClassifier(stream.Rule, s.parked()),
			parked:     s.parked,
		}
		s.byStream[stream] = l
		s.all = append(s.all, l)
	}
	return l
}

// All returns the lanes, oldest first. The caller must not change the slice.
func (s *Set) All() []*Lane { return s.all }

// Hurry ends the present pause of every lane.
func (s *Set) Hurry(now time.Time) {
	for _, l := range s.all {
		l.hurry(now)
	}
}

// HighestAcked returns the highest Lane.HighestAcked.
func (s *Set) HighestAcked() (highest wab.Position) {
	for _, l := range s.all {
		highest = source.Later(highest, l.HighestAcked())
	}
	return highest
}

// Bypassing reports whether a lane that works has gone past a stalled one.
func (s *Set) Bypassing() bool {
	passed := slices.ContainsFunc(s.all, func(l *Lane) bool { return l.Stall().Passed() })
	return passed && slices.ContainsFunc(s.all, func(l *Lane) bool { return !l.Stall().Active() })
}
