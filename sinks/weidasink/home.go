package weidasink

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"slices"
	"time"
)

const (
	// homeGrace outlasts a restart of a hub or a moment of overload. If the edge's own network has failed, the other
	// links turn silent within that time too.
	homeGrace = 2 * time.Second
	// After an outage of all links, they return in any order within outageGrace.
	outageGrace = redialMax + 3*time.Second
	// A full home that has stored nothing for stuckAfter counts as failed.
	stuckAfter = 30 * time.Second

	// A former home is avoided for this long, so that two full hubs do not take turns.
	avoidFull   = 10 * time.Minute
	avoidFailed = time.Minute
)

// home chooses the receiver of ordered records. Hubs deliver independently, so each change can reorder records:
//
//	the home                                            ordered records go to
//	is reachable, however slowly it confirms            the home
//	has had no link for less than the grace             nobody yet
//	has had no link for longer                          a reachable receiver, or else any with a link
//	is refused, has timed out, or keeps failing         a reachable receiver
//	has no room, or keeps refusing records              a reachable receiver that is not avoided
//	is a web:// fallback                                a reachable direct receiver that is not avoided
//
// Without such a receiver, they stay with the home. Another receiver becomes the home only by storing records, so a
// record that all refuse moves nothing. return.go has the one change that keeps the order: back to a preferred hub.
type home struct {
	ranked  []*receiver // by preference
	current *receiver
	isUsed  bool // ordered records have been stored

	inFlight int  // requests with ordered records, to any receiver
	isMoving bool // an attempt to return is running
	back     returnBackoff

	// awaitedUntil is the end of the grace. It is zero unless the home lacks a link while another receiver has one.
	awaitedUntil time.Time
	wasCutOff    bool // no receiver had a link at the last observation
}

// newHome ranks the receivers by rendezvous hashing, so adding or removing one moves only the edges that rank it first.
// The hub's key counts before its address, which gives its direct and fallback addresses the same rank. A change to
// this function would move the edges of a fleet at an upgrade.
func newHome(edgeKey string, all []*receiver) home {
	score := func(name string) []byte {
		sum := sha256.Sum256([]byte(edgeKey + "\n" + name))
		return sum[:]
	}
	ranked := slices.SortedFunc(slices.Values(all), func(a, b *receiver) int {
		switch {
		case a.isFallback && !b.isFallback:
			return 1
		case b.isFallback && !a.isFallback:
			return -1
		}
		return cmp.Or(
			bytes.Compare(score(a.addr.Pin.String()), score(b.addr.Pin.String())),
			bytes.Compare(score(a.addr.Host), score(b.addr.Host)),
			bytes.Compare(score(a.url), score(b.url)),
		)
	})
	return home{ranked: ranked, current: ranked[0]}
}

// observe starts or ends the grace, after the receivers have observed their links.
func (h *home) observe(isCutOff bool, now time.Time) {
	switch {
	case isCutOff || h.current.isLinked:
		h.awaitedUntil = time.Time{}
	case h.wasCutOff && h.isUsed:
		h.awaitedUntil = now.Add(outageGrace)
	case h.awaitedUntil.IsZero():
		h.awaitedUntil = now.Add(homeGrace)
	}
	h.wasCutOff = isCutOff
}

// choose returns the receiver of the next ordered request, or nil if that has to wait.
func (h *home) choose(now time.Time) *receiver {
	r := h.current
	if !r.isLinked {
		if now.Before(h.awaitedUntil) && !r.dial.isRefused {
			return nil
		}
		return cmp.Or(h.first((*receiver).takesRecords), soonest(h.ranked))
	}
	isWelcome := func(other *receiver) bool { return other.takesRecords() && !now.Before(other.avoidedUntil) }
	var other *receiver
	switch {
	case r.state == refused, r.state == slow, r.state == failing && r.hasFailedFor(homeGrace, now),
		r.state == full && r.hasFailedFor(stuckAfter, now):
		other = h.first((*receiver).takesRecords)
	case r.state == full && (r.lacksRoom || r.hasFailedFor(homeGrace, now)):
		other = h.first(isWelcome)
	case r.isFallback && r.isRedundant():
		other = r.direct
	case r.isFallback:
		other = h.first(func(other *receiver) bool { return !other.isFallback && isWelcome(other) })
	}
	return cmp.Or(other, r)
}

func (h *home) first(fits func(*receiver) bool) *receiver {
	if i := slices.IndexFunc(h.ranked, fits); i >= 0 {
		return h.ranked[i]
	}
	return nil
}

// stored notes that r has stored ordered records, which were sent while from was the home. It reports whether they may
// overtake earlier ones.
func (h *home) stored(r, from *receiver, now time.Time) (mayReorder bool) {
	wasUsed := h.isUsed
	h.isUsed = true
	if r == from || from != h.current {
		return false
	}
	from.avoidedUntil = now.Add(avoidFailed)
	if from.state == full {
		from.avoidedUntil = now.Add(avoidFull)
	}
	h.current = r
	h.back.displaced(now)
	h.awaitedUntil = time.Time{}
	isSameHub := r.direct == from || from.direct == r
	return wasUsed && !isSameHub
}
