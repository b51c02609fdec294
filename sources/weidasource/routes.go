package weidasource

import (
	"slices"
	"strings"
	"sync"
)

// A record can reach a hub by several routes: through two regional hubs, or directly and through a broker. Its
// copies then come from different peers, and perhaps through different sources. The hub stores only the first:
//
//	the first copy came from           the second copy is
//	the same peer                      dropped
//	another peer of the same source    dropped
//	another source                     dropped if the first was stored for the same sinks
//
// Each peer still has its own pages of digests, because clones of a running edge put different records at the same
// positions. A peer cannot make the hub drop a record that it has not seen: the digest covers the payload and the
// time in nanoseconds, and the position has a random part.

// Group is the weida sources of a weir that has several. The zero value is empty.
type Group struct {
	mu      sync.Mutex // also guards the members
	members []*known
}

// audience identifies the sinks that a record is stored for. It is part of each page, so that a change of the
// routing cannot make a digest count for a sink that has missed its record.
type audience uint32

// noAudience is that of a weir with one weida source. It matches no page.
const noAudience audience = 0

func audienceOf(sinks []string) audience {
	names := strings.Join(slices.Sorted(slices.Values(sinks)), "\n")
	return audience(max(hash64(names)>>32, 1))
}

// mark returns the peer of a page for this audience.
func (a audience) mark(peer uint64) uint64 {
	if a == noAudience {
		return peer
	}
	return uint64(a)<<32 | uint64(uint32(peer))
}

// owns reports whether the page's records were stored for this audience.
func (a audience) owns(id pageID) bool { return a != noAudience && audience(id.peer>>32) == a }

// copies says which pages may have other copies of some records.
type copies struct {
	page     pageID // the records' own
	audience audience
	// travels is false for the records of a program that calls the weida sink itself. It may choose any positions,
	// so an equal record of another peer need not be a copy.
	travels bool
}

// mayBeIn reports whether a digest in that page, which covers the same positions, proves a copy.
func (c copies) mayBeIn(id pageID, sameSource bool) bool {
	if sameSource {
		return c.travels || id == c.page
	}
	return c.travels && c.audience.owns(id)
}
