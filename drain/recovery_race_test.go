package drain_test

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// repairedSink slowly rejects its first calls, and then accepts everything.
type repairedSink struct {
	sinks.Discard
	rejections int64
	calls      atomic.Int64
}

func (s *repairedSink) Deliver(_ context.Context, b sinks.Batch) []sinks.Outcome {
	if s.calls.Add(1) > s.rejections {
		return sinks.Same(len(b.Records), sinks.Outcome{Verdict: sinks.Delivered})
	}
	time.Sleep(time.Second)
	return sinks.Same(len(b.Records), sinks.Outcome{Verdict: sinks.Reject, Reason: "wrong schema"})
}

// A rejection that was already in flight when the endpoint recovered says nothing about its record.
func TestRecoveryAtAnyCallDeliversEveryRecord(t *testing.T) {
	const records = 32
	for n := range int64(80) {
		synctest.Test(t, func(t *testing.T) {
			check := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			log, err := wab.Open("", wab.Options{FS: vfstest.NewDisk(), SegmentBytes: wab.MinSegmentBytes})
			check(err)
			defer log.Close()
			dead, err := deadletter.Open(vfstest.NewDisk(), deadletter.Options{})
			check(err)
			defer dead.Close()
			ticket, err := log.Shards()[0].Append(record.Durable, slices.Repeat([][]byte{{1}}, records)...)
			check(err)
			check(ticket.Wait())
			d, err := drain.New(log.Shards(), &repairedSink{rejections: n}, dead, drain.Options{})
			check(err)
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
			defer cancel()
			check(d.Run(ctx))
			if s := d.Stats(); s.Shards[0].Delivered+s.Requeued.Delivered != records {
				t.Errorf("recovery after call %d: got %d records delivered, want %d",
					n, s.Shards[0].Delivered+s.Requeued.Delivered, records)
			}
		})
	}
}
