package drain

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestStatsKeepReadAndLatencySum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t)
		b.push(0, numbered(0, 5)...)
		advance(time.Minute)
		b.run(scripted(acceptAll), Options{})
		advance(time.Minute)
		st := b.shard(0)
		if st.Delivered != 5 || st.Read != st.Confirmed {
			t.Errorf("%d delivered; Read is %v, want %v", st.Delivered, st.Read, st.Confirmed)
		}
		if st.LatencySum < 5*time.Minute || st.LatencySum != st.Latency.Sum {
			t.Errorf("LatencySum is %v, want %v", st.LatencySum, st.Latency.Sum)
		}
		b.close()
	})
}
