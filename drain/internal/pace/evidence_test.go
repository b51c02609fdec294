package pace

import (
	"testing"
	"time"
)

func TestARateLimitIsTheCauseOnlyWhileItSpacesTheRequests(t *testing.T) {
	for latency, want := range map[time.Duration]bool{time.Millisecond: true, 5 * time.Second: false} {
		p := New(Limits{RequestsPerShard: 1, Rates: Rates{Requests: 10}})
		now := time.Now()
		for i := range 50 {
			now = latest(now, p.rateOpensAt)
			permit := p.Start(Lane{}, 0, Size{Records: 1}, 1, now)
			if load := p.Load(1, now); i > 0 && load.RateLimited != want || !load.AwaitedSince.Equal(now) {
				t.Fatalf("with a latency of %v, request %d has %+v", latency, i, load)
			}
			now = now.Add(latency)
			p.End(permit, Answer{Accepted: 1}, now)
		}
	}
}
