package drain_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/internal/delivery/threshold"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/wab"
)

// Busy keys fill the window, so the quiet keys after them are admitted ahead. Each of those counts as a batch, and
// leaves a hole.
func TestAnyNumberOfQuietKeysBehindBusyOnesIsDelivered(t *testing.T) {
	testtier.Measurement(t)
	testtier.Extended(t)
	t.Parallel()
	counts := []int{2 * threshold.Holes.Default()}
	for _, limit := range []int{wab.MaxMarks, threshold.Holes.Default() / 2, threshold.Holes.Default(), threshold.Holes.Default() + wab.MaxMarks} {
		counts = append(counts, limit-10, limit+10)
	}
	for name, tc := range map[string]struct {
		config simConfig
		within time.Duration
	}{
		"single records":    {simConfig{concurrency: 1024}, time.Minute},
		"batches":           {simConfig{}, 20 * time.Second},
		"two small batches": {simConfig{opts: drain.Options{BatchRecords: 10, MaxInFlight: 2}}, 5 * time.Minute},
	} {
		for i, quiet := range counts {
			t.Run(fmt.Sprint(name, ",quiet=", quiet), func(t *testing.T) {
				sampleOf(t, i, len(counts))
				deterministically(t, func(t *testing.T) { deliverQuietBehindBusy(t, tc.config, quiet, tc.within) })
			})
		}
	}
}

func deliverQuietBehindBusy(t *testing.T, c simConfig, quiet int, within time.Duration) {
	const busy = 64
	// Without room for a spill, the busy keys stay in the window until they are delivered.
	c.storeBytes = 1 << 20
	s := startTenants(t, 1, c, &simEndpoint{latency: 500 * ms})
	s.halt()
	s.pushImport(1500, 32_000, func(n int) int { return 1 + n%busy })
	s.pushImport(2*quiet, 10, func(n int) int {
		if n%2 == 0 {
			return firstQuietKey + n
		}
		return 1 + n%busy
	})
	s.start()
	s.wantAllWithin(within)
	s.wantNoNeedlessDuplicates()
}
