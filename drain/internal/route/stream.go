package route

import (
	"cmp"

	"github.com/weir-agent/weir/drain/internal/pace"
	"github.com/weir-agent/weir/internal/delivery/order"
)

// maxStreams is how many streams of a sink are told apart. Further ones are treated as one.
const maxStreams = 256

// Stream is a sinks.Stream with a number in place of its key, and the rule for its order.
type Stream struct {
	Number int
	Group  int // of senders
	Rule   order.Rule
}

// In returns the stream's lane in a shard.
func (s Stream) In(shard int) pace.Lane {
	return pace.Lane{Shard: shard, Stream: s.Number, Group: s.Group}
}

// Compare gives streams a fixed order.
func (s Stream) Compare(t Stream) int { return cmp.Or(s.Number-t.Number, s.Group-t.Group) }
