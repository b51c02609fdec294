package drain_test

import (
	"context"
	"flag"
	"time"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/internal/base/beat"
	"github.com/weir-agent/weir/internal/base/stages"
)

var watchFor = flag.Duration("watch-stalls", 10*time.Minute, "how long after each start a simulation looks for stalls")

// watchForStalls fails the test if a worker of d stands still without a reason, or only seems to.
func (s *sim) watchForStalls(ctx context.Context, d *drain.Drain, shards int) {
	var watch stages.Watch
	watch.Add(stages.ID{Kind: stages.DLQWorker}, func() stages.Work { return d.Work(-1) })
	for i := range shards {
		watch.Add(stages.ID{Kind: stages.Drain, Shard: i}, func() stages.Work { return d.Work(i) })
	}
	for end := time.Now().Add(*watchFor); time.Now().Before(end) && beat.Sleep(ctx, beat.Interval); {
		if stalls := watch.Look(time.Now()); len(stalls) > 0 {
			st := d.Stats()
			for _, w := range append(st.Shards, st.Requeued) {
				s.t.Errorf("%v has stalled; shard %d is %v with %d records in flight", stalls[0], w.Shard, w.State,
					w.InFlightRecords)
			}
			return
		}
	}
}
