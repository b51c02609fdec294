package daemon

import (
	"slices"
	"sync"
	"time"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/wab"
)

// maxArrivals bounds the memory of a shard's arrivals.
const maxArrivals = 512

// arrivals remembers where each shard ended at each look. That dates the records which a drain has not read, whereas the
// WAL knows only when their segment began. It is safe for concurrent use.
type arrivals struct {
	mu      sync.Mutex
	byShard map[int][]arrival // oldest first
}

type arrival struct {
	end wab.Position
	at  time.Time
}

// observe takes a sink's view of a shard. It returns how long the record at the cursor is known to have been stored.
func (a *arrivals) observe(w wab.Stats, now time.Time) time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.byShard == nil {
		a.byShard = map[int][]arrival{}
	}
	seen := a.byShard[w.Shard]
	isNew := true
	if n := len(seen); n > 0 {
		isNew = seen[n-1].end.Before(w.Committed) && now.Sub(seen[n-1].at) >= watchInterval/2
	}
	if isNew {
		seen = append(seen, arrival{end: w.Committed, at: now})
	}
	seen = slices.DeleteFunc(seen, func(old arrival) bool { return !w.Confirmed.Before(old.end) })
	if len(seen) > maxArrivals { // without every second one, some records only seem younger
		for i := range maxArrivals / 2 {
			seen[i] = seen[2*i]
		}
		seen = seen[:maxArrivals/2]
	}
	a.byShard[w.Shard] = seen
	if len(seen) == 0 {
		return 0
	}
	return now.Sub(seen[0].at)
}

// oldestAge returns the age of the oldest undelivered record. It is at least the result of arrivals.observe, whatever
// the drain says. The drain knows it exactly for records that it has read. Otherwise the start of the segment serves,
// up to linger if the drain may merely wait for a batch to fill.
func oldestAge(w wab.Stats, dr drain.ShardStats, linger, atLeast time.Duration) time.Duration {
	if !dr.Oldest.IsZero() {
		return max(time.Since(dr.Oldest), atLeast)
	}
	if w.Oldest.IsZero() { // the backlog is a segment that cannot be read yet
		return atLeast
	}
	if dr.State > drain.Delivering || len(w.Faults) > 0 {
		return time.Since(w.Oldest)
	}
	return max(min(time.Since(w.Oldest), linger), atLeast)
}
