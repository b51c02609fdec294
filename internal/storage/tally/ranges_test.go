package tally

import (
	"math/bits"
	"slices"
	"testing"
)

// setOf returns the positions whose bits are set.
func setOf(mask uint8) Ranges {
	var single Ranges
	for i := range uint64(8) {
		if mask>>i&1 == 1 {
			single = append(single, Run(at(i), 1))
		}
	}
	return Union(single)
}

func TestRangesAgreeWithABitSet(t *testing.T) {
	for a := range uint8(64) {
		set := setOf(a)
		if set.Count() != uint64(bits.OnesCount8(a)) || len(set) != bits.OnesCount8(a&^(a<<1)) {
			t.Fatalf("%06b is %v", a, set)
		}
		for i := range uint64(8) {
			if set.Has(at(i)) != (a>>i&1 == 1) {
				t.Fatalf("%06b: Has(%d) is wrong", a, i)
			}
		}
		for b := range uint8(64) {
			if !slices.Equal(Union(set, setOf(b)), setOf(a|b)) || !slices.Equal(set.Without(setOf(b)), setOf(a&^b)) {
				t.Fatalf("the union or the difference of %06b and %06b is wrong", a, b)
			}
		}
	}
}
