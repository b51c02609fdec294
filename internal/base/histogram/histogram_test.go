package histogram_test

import (
	"slices"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/base/histogram"
)

func TestCountsAndQuantiles(t *testing.T) {
	h := histogram.New(time.Millisecond, time.Second, time.Minute)
	if got := h.Times().Quantile(0.5); got != 0 {
		t.Errorf("quantile of nothing: got %v, want 0", got)
	}
	h.Add(time.Millisecond, 50)
	h.Add(2*time.Millisecond, 48)
	h.Add(time.Hour, 2)
	times := h.Times()
	var counts []uint64
	for _, b := range times.Buckets {
		counts = append(counts, b.Count)
	}
	if want := []uint64{50, 48, 0, 2}; !slices.Equal(counts, want) {
		t.Errorf("counts: got %v, want %v", counts, want)
	}
	if want := 50*time.Millisecond + 96*time.Millisecond + 2*time.Hour; times.Sum != want {
		t.Errorf("sum: got %v, want %v", times.Sum, want)
	}
	for q, want := range map[float64]time.Duration{
		0.5: time.Millisecond, 0.51: time.Second, 0.98: time.Second,
		0.99: time.Minute,
	} {
		if got := times.Quantile(q); got != want {
			t.Errorf("quantile %v: got %v, want %v", q, got, want)
		}
	}
	if got := times.Plus(times).Count(); got != 200 || times.Count() != 100 {
		t.Errorf("count of the sum is %d and of the original %d; want 200 and 100", got, times.Count())
	}
}
