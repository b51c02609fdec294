package flow

import (
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// serve sends requests through s to an endpoint that is away, and has a number of workers. It returns the
// answers per second, and the most requests that were in flight.
func serve(s *Slots, away time.Duration, workers int, work, duration time.Duration) (rate float64, most int) {
	var (
		wg                sync.WaitGroup
		mu                sync.Mutex
		running, answered int
	)
	busy := make(chan struct{}, workers)
	random := rand.New(rand.NewPCG(1, 2))
	for end := time.Now().Add(duration); ; {
		if s.Acquire() <- struct{}{}; !time.Now().Before(end) {
			s.Release()
			break
		}
		// No two answers come at the same instant, so the scheduler does not decide their order.
		jitter := time.Duration(random.Int64N(int64(time.Millisecond)))
		wg.Go(func() {
			defer s.Release()
			began := time.Now()
			mu.Lock()
			running++
			most = max(most, running)
			mu.Unlock()
			time.Sleep(away + jitter)
			busy <- struct{}{}
			time.Sleep(work)
			<-busy
			s.Answered(time.Since(began))
			mu.Lock()
			defer mu.Unlock()
			if running--; time.Now().Before(end) {
				answered++
			}
		})
	}
	wg.Wait()
	return float64(answered) / duration.Seconds(), most
}

func TestSlotsFollowTheEndpoint(t *testing.T) {
	const ms = time.Millisecond
	synctest.Test(t, func(t *testing.T) {
		s := NewSlots(4, 256)
		for _, phase := range []struct {
			name    string
			away    time.Duration
			workers int
			rate    float64 // that the endpoint and the slots allow
			size    int     // at most, in the end
		}{
			{"far", 190 * ms, 1000, 256 / 0.2, 256},
			{"fewer workers", 190 * ms, 2, 200, 100},
			{"near", 0, 2, 200, 40},
			{"far again", 190 * ms, 1000, 256 / 0.2, 256},
		} {
			rate, most := serve(s, phase.away, phase.workers, 10*ms, 20*time.Second)
			if rate < 0.8*phase.rate || most > 256 || s.Size() > phase.size {
				t.Errorf("%+v: %.0f answers a second, up to %d in flight, %d slots", phase, rate, most, s.Size())
			}
		}
	})
}

func TestANearEndpointGetsNoMoreSlots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		if _, most := serve(NewSlots(4, 256), time.Millisecond, 1000, 0, time.Second); most != 4 {
			t.Errorf("%d requests in flight, want 4", most)
		}
	})
}

func TestAFailureTakesBackTheSlots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const away = 100 * time.Millisecond
		s := NewSlots(4, 256)
		if serve(s, away, 1000, 0, 2*time.Second); s.Size() != 256 {
			t.Fatalf("%d slots before the failure, want 256", s.Size())
		}
		s.Failed()
		s.Failed() // the other requests in flight fail too
		if _, most := serve(s, away, 1000, 0, away/2); most != 4 {
			t.Errorf("%d requests in flight after a failure, want 4", most)
		}
		if _, most := serve(s, away, 1000, 0, 2*time.Second); most < 128 || most > 160 {
			t.Errorf("%d requests in flight 2 s later, want a little over half of the 256 that failed", most)
		}
	})
}
