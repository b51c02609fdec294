package replay

import (
	"slices"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/internal/config"
)

func TestGainedRoutes(t *testing.T) {
	for name, c := range map[string]struct {
		stored   [3]uint64 // the sink has the first two routes now
		received uint64
		skipped  []bool
	}{
		"it had both":                    {[3]uint64{5, 3, 4}, 8, []bool{false, false}},
		"many have expired":              {[3]uint64{5, 3, 4}, 100, []bool{false, false}},
		"one has too many":               {[3]uint64{5, 30, 20}, 5, []bool{false, true}},
		"only one explains the count":    {[3]uint64{1000, 10, 0}, 1000, []bool{false, true}},
		"either explains the count":      {[3]uint64{3, 3, 0}, 3, []bool{true, true}},
		"expired ones are in the count":  {[3]uint64{1000, 10, 0}, 1005, []bool{true, true}},
		"it has never received a record": {[3]uint64{1, 2, 0}, 0, []bool{true, true}},
	} {
		routes := routings{2: {current: config.Elsewhere}}
		var stored [routeCount]uint64
		copy(stored[:], c.stored[:])
		if got := gainedRoutes(&routes, &stored, c.received); !slices.Equal(got[:2], c.skipped) {
			t.Errorf("%s: got %v, want %v", name, got[:2], c.skipped)
		}
	}
}
