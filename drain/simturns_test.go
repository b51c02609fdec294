package drain_test

import (
	"testing"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/internal/test/turntest"
	"github.com/weir-agent/weir/wab"
)

// deterministically is like synctest.Test, and the sims that run creates share a scheduler with one fixed order.
func deterministically(t *testing.T, run func(*testing.T)) { turntest.InArrivalOrder(t, run) }

// inOrdersOf runs a history in each of the first n orders of goroutines that its seed draws.
func inOrdersOf(t *testing.T, seed uint64, n int, run func(*testing.T)) {
	for _, order := range turntest.Orders(n) {
		turntest.InDrawnOrder(t, seed, order, run)
		if t.Failed() {
			t.Logf("seed %d has failed with -order %d", seed, order)
			return
		}
	}
}

// scheduledShard keeps the log's save of one confirm from racing with the next confirm. The goroutines of the
// log take no turns here.
type scheduledShard struct {
	drain.Shard
	scheduler *turntest.Scheduler
}

func (s scheduledShard) ConfirmRanges(pos wab.Position, marks []wab.Position, finished []wab.Range) {
	s.Shard.ConfirmRanges(pos, marks, finished)
	s.scheduler.AwaitOthers()
}
