package drain

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/sinks"
)

// ShardStats.Oldest is the append time of the first unfinished record.
func TestOldestInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t)
		started := time.Now()
		b.push(0, numbered(0, 5)...)
		s := scripted(acceptAll)
		down := make(chan struct{})
		s.respond = func(ctx context.Context, batch sinks.Batch) []sinks.Outcome {
			select {
			case <-down:
				return acceptAll(ctx, batch)
			default:
				return sinks.Same(len(batch.Records), sinks.Outcome{Verdict: sinks.Retry, Reason: "down"})
			}
		}
		b.run(s, Options{})
		advance(10 * time.Second)
		b.push(0, numbered(5, 5)...)
		advance(10 * time.Second)
		if got := b.shard(0).Oldest; got.Sub(started).Abs() > time.Second {
			t.Errorf("Oldest is %v after the first push", got.Sub(started))
		}
		close(down)
		advance(2 * time.Minute)
		if got := b.shard(0).Oldest; !got.IsZero() {
			t.Errorf("with nothing in flight the oldest is %v", got)
		}
		b.close()
	})
}
