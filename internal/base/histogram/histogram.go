// Package histogram counts durations in buckets.
package histogram

import (
	"slices"
	"sync/atomic"
	"time"
)

// Histogram counts durations. It is safe for concurrent use.
type Histogram struct {
	bounds []time.Duration
	counts []atomic.Uint64 // one more than bounds
	sum    atomic.Int64
}

// New returns a histogram with the given upper bounds, which must be ascending, plus an overflow
// bucket.
func New(bounds ...time.Duration) *Histogram {
	return &Histogram{bounds: bounds, counts: make([]atomic.Uint64, len(bounds)+1)}
}

// Add records n observations of d.
func (h *Histogram) Add(d time.Duration, n uint64) {
	i := 0
	for i < len(h.bounds) && d > h.bounds[i] {
		i++
	}
	h.counts[i].Add(n)
	h.sum.Add(int64(d) * int64(n))
}

// Times returns a snapshot.
func (h *Histogram) Times() Times {
	t := Times{Sum: time.Duration(h.sum.Load()), Buckets: make([]Bucket, len(h.counts))}
	for i := range h.counts {
		t.Buckets[i].Count = h.counts[i].Load()
		if i < len(h.bounds) {
			t.Buckets[i].UpTo = h.bounds[i]
		}
	}
	return t
}

// Times is a snapshot of a histogram.
type Times struct {
	Buckets []Bucket
	Sum     time.Duration
}

// Bucket counts the durations above the previous bucket's bound and at most UpTo. UpTo is 0 in the
// overflow bucket.
type Bucket struct {
	UpTo  time.Duration
	Count uint64
}

// Quantile returns the upper bound of the bucket that contains quantile q, or the highest bound if
// that is the overflow bucket. It returns 0 for an empty histogram.
func (t Times) Quantile(q float64) time.Duration {
	total, seen, highest := uint64(0), uint64(0), time.Duration(0)
	for _, b := range t.Buckets {
		total += b.Count
		highest = max(highest, b.UpTo)
	}
	for _, b := range t.Buckets {
		if seen += b.Count; total > 0 && b.UpTo > 0 && float64(seen) >= q*float64(total) {
			return b.UpTo
		}
	}
	if total == 0 {
		return 0
	}
	return highest
}

// Count returns how many durations were counted.
func (t Times) Count() (n uint64) {
	for _, b := range t.Buckets {
		n += b.Count
	}
	return n
}

// Plus returns the sum of two histograms with the same bounds.
func (t Times) Plus(o Times) Times {
	sum := Times{Sum: t.Sum + o.Sum, Buckets: slices.Clone(t.Buckets)}
	for i := range o.Buckets {
		sum.Buckets[i].Count += o.Buckets[i].Count
	}
	return sum
}
