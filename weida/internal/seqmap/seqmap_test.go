package seqmap

import (
	"maps"
	"math"
	"math/rand/v2"
	"testing"
)

func TestItAgreesWithAMap(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var got Map[uint64, int]
	want := map[uint64]int{}
	for step := 1; step <= 20_000; step++ {
		key := math.MaxUint64 - 40 + random.Uint64N(80) // both ends of the range
		filling := step/1000%2 == 0
		if filling && random.IntN(3) > 0 {
			got.Set(key, step)
			want[key] = step
		} else {
			got.Delete(key)
			delete(want, key)
		}
		if got.Get(key) != want[key] || got.Len() != len(want) || !maps.Equal(maps.Collect(got.All()), want) {
			t.Fatalf("step %d: it has %v, want %v", step, maps.Collect(got.All()), want)
		}
		if len(got.blocks) > len(want) {
			t.Fatalf("step %d: %d blocks for %d entries", step, len(got.blocks), len(want))
		}
	}
}
