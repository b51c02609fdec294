package inventory

import (
	"slices"
	"testing"

	"github.com/weir-agent/weir/internal/storage/retained"
)

func TestEachGapIsNamedByItsLastSegment(t *testing.T) {
	twoToSix := retained.Horizon{Oldest: 2, Previous: 5, Newest: 6}
	for name, c := range map[string]struct {
		horizon       retained.Horizon
		present, want []uint64
	}{
		"complete":                 {twoToSix, []uint64{2, 3, 4, 5, 6}, nil},
		"the start and the middle": {twoToSix, []uint64{3, 6}, []uint64{2, 5}},
		"the end":                  {twoToSix, []uint64{2, 3, 4}, []uint64{6}},
		"everything":               {twoToSix, nil, []uint64{6}},
		"no horizon":               {retained.Horizon{}, []uint64{3, 6}, []uint64{5}},
		"no retention":             {retained.Horizon{}, nil, nil},
	} {
		shard := retained.Shard{Horizon: c.horizon}
		for _, number := range c.present {
			shard.Segments = append(shard.Segments, retained.Segment{Number: number, Previous: number - 1})
		}
		if got := missingSegments(shard); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
