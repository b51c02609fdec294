package shard

import (
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
)

// storeKnownFailures moves those records of p to the store whose source knows that they are parked or dead at this
// sink. It reports whether it has replaced p.
func (w *pending) storeKnownFailures(p *subBatch, now time.Time) bool {
	if p.stage != ready || p.overflowed {
		return false
	}
	known := w.sender.KnownFailures(p.Records)
	if known == nil {
		return false
	}
	var indexes []int
	var letters []deadletter.Letter
	for i, failure := range known {
		if failure == nil {
			continue
		}
		indexes = append(indexes, i)
		letters = append(letters, deadletter.Letter{
			Record: p.Records[i], Shard: p.Shard, Reason: failure.Reason, Status: failure.Status, Attempts: 1, Died: now,
			Parked: failure.IsParked,
		})
	}
	others := p.part(p.Filter(func(i int) bool { return known[i] == nil }))
	w.outbox.replace(p, p.cut(p.Pick(indexes), storing, letters), others)
	return true
}
