package weidasink

import (
	"math"
	"sync"

	"github.com/weir-agent/weir/internal/format/uplink"
)

const (
	// firstLimit is the least that follows an accepted batch, in bytes.
	firstLimit = 4 << 10
	// growthFactor restores the largest batch in five more round trips.
	growthFactor = 4
)

// slowStart limits the payload bytes of a batch after a refusal, because a receiver refuses a batch only after it has
// crossed the network. As in TCP's slow start, the limit follows what the receiver has accepted:
//
//	answer                                   new limit
//	none has been a refusal yet              none
//	a refusal: most bytes must come again    the bytes that were accepted, often 0
//	any other                                at least growthFactor times the bytes that were accepted
//
// A record above the limit is sent only once the receiver has answered an inquiry for its size.
//
// Several receivers get batches in turn, so it takes as many refusals in a row to lower the limit. One full hub then
// does not slow down delivery to the others. It is safe for concurrent use.
type slowStart struct {
	receivers int

	mu       sync.Mutex
	bytes    int
	refusals int // in a row
}

func newSlowStart(receivers int) *slowStart {
	return &slowStart{receivers: receivers, bytes: math.MaxInt}
}

// fitting returns how many of the first records are within the limit, which may be none.
func (s *slowStart) fitting(records []uplink.Record) int {
	s.mu.Lock()
	left := s.bytes
	s.mu.Unlock()
	for i := range records {
		left -= len(records[i].Payload)
		if left < 0 {
			return i
		}
	}
	return len(records)
}

// answered applies the answer to a batch. refused lists the records that were not stored.
func (s *slowStart) answered(records []uplink.Record, refused uplink.Refusals) {
	postponed := 0
	for _, r := range refused {
		if !r.Final {
			postponed += payloadBytes(records[r.First : r.First+r.Count])
		}
	}
	accepted := payloadBytes(records) - postponed

	s.mu.Lock()
	defer s.mu.Unlock()
	if accepted >= postponed {
		s.refusals = 0
		s.bytes = max(s.bytes, firstLimit, growthFactor*accepted)
		return
	}
	s.refusals++
	if s.refusals >= s.receivers {
		s.bytes = accepted
	}
}

func payloadBytes(records []uplink.Record) (n int) {
	for i := range records {
		n += len(records[i].Payload)
	}
	return n
}
