package drain_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/sinks"
)

// timedSink declares its timeout.
type timedSink struct {
	*simSink
	timeout time.Duration
}

func (s timedSink) Abilities() sinks.Abilities {
	a := s.simSink.Abilities()
	a.Timeout = s.timeout
	return a
}

func withTimeout(timeout time.Duration) simConfig {
	return simConfig{shards: 1, concurrency: 1024, wrap: func(s *simSink) sinks.Sink { return timedSink{s, timeout} }}
}

// evenly returns a simEndpoint.slowerBy that is spread evenly over that many values.
func evenly(least, most time.Duration, values uint64) func(int) time.Duration {
	return func(n int) time.Duration {
		drawn := rand.NewPCG(1, uint64(n)).Uint64() % values
		return least + (most-least)*time.Duration(drawn)/time.Duration(values-1)
	}
}

// One record arrives each second, and the handler has no limit.
func TestASlowHandlerGetsTheConcurrencyToKeepUp(t *testing.T) {
	testtier.Measurement(t)
	t.Parallel()
	for _, tc := range []struct{ least, most, timeout time.Duration }{
		{8, 12, 30}, {5, 25, 30}, {17, 17, 30}, {20, 20, 30}, {27, 29, 30}, {4, 4, 5}, {40, 40, 300}, {65, 65, 300},
	} {
		t.Run(fmt.Sprintf("%d to %d s of %d", tc.least, tc.most, tc.timeout), func(t *testing.T) {
			deterministically(t, func(t *testing.T) {
				e := &simEndpoint{slowerBy: evenly(tc.least*time.Second, tc.most*time.Second, 100)}
				s := startSim(t, 1, withTimeout(tc.timeout*time.Second), e)
				for range 20 * tc.most {
					s.push(0, "small", nil)
					s.wait(time.Second)
				}
				if left := len(s.positions) - s.confirmed(); left > int(tc.most) {
					s.fail("pace", "%d of %d records are not delivered", left, len(s.positions))
				}
			})
		})
	}
}

// Only a timeout can show that a slow handler has no further worker, and each one is a duplicate.
func TestASlowHandlerWithFewWorkersRarelyTimesOut(t *testing.T) {
	testtier.Measurement(t)
	t.Parallel()
	for _, workers := range []int{2, 4, 6, 16} {
		t.Run(fmt.Sprint("workers=", workers), func(t *testing.T) {
			deterministically(t, func(t *testing.T) {
				const work, timeout, length = 20 * time.Second, 30 * time.Second, 3 * time.Hour
				server := &simServer{workers: workers, work: work, spread: 0.05, gateway: timeout}
				s := startSim(t, 1, withTimeout(timeout), &simEndpoint{server: server})
				began, capacity := time.Now(), workers*int(length/work)
				s.push(0, "small", records(capacity, nil)...)
				s.wait(length)
				share, timeouts := float64(s.confirmed())/float64(capacity), resultOf(began, s).refusals
				t.Logf("%.2f of the capacity, %.1f timeouts for 100 records", share, timeouts)
				if share < 0.7 || timeouts > 3 {
					s.fail("pace", "want at least 0.7, and at most 3")
				}
			})
		})
	}
}

// The sender cannot tell the slowdown from the queue of others until the next joint cut.
func TestALoneBacklogRegainsTheCapacityOfASlowerEndpoint(t *testing.T) {
	testtier.Measurement(t)
	testtier.Extended(t)
	t.Parallel()
	for _, work := range []time.Duration{150 * ms, 500 * ms, time.Second} {
		for _, at := range []time.Duration{5 * time.Second, 30 * time.Second, 55 * time.Second} {
			t.Run(fmt.Sprint(work, " from ", at), func(t *testing.T) {
				deterministically(t, func(t *testing.T) {
					const perSecond = 20
					e := &simEndpoint{server: &simServer{workers: 1, work: 50 * ms, spread: 0.2}}
					s := startSim(t, 1, simConfig{shards: 1, concurrency: 1024}, e)
					s.push(0, "small", records(perSecond*360, nil)...)
					s.wait(at)
					s.locked(func() { e.server = &simServer{workers: int(work / (50 * ms)), work: work, spread: 0.2} })
					s.wait(2 * time.Minute)
					before := s.confirmed()
					s.wait(3 * time.Minute)
					share := float64(s.confirmed()-before) / (perSecond * 180)
					t.Logf("%.2f of the capacity", share)
					if share < 0.85 {
						s.fail("pace", "want 0.85")
					}
				})
			})
		}
	}
}

// A lucky run of quick requests must not become a baseline that the others never meet.
func TestAMixOfQuickAndSlowRequestsIsNoQueue(t *testing.T) {
	testtier.Measurement(t)
	testtier.Extended(t)
	t.Parallel()
	for _, most := range []int{16, 100} {
		deterministically(t, func(t *testing.T) {
			const length, mean = 150 * time.Second, (5*ms + 600*ms) / 2
			s := startSim(t, 1, simConfig{shards: 1, concurrency: most}, &simEndpoint{slowerBy: evenly(5*ms, 600*ms, 2)})
			capacity := most * int(length/mean)
			s.push(0, "small", records(capacity, nil)...)
			s.wait(length)
			share := float64(s.confirmed()) / float64(capacity)
			t.Logf("%.2f of the capacity of %d requests", share, most)
			if share < 0.85 {
				s.fail("pace", "want 0.85")
			}
		})
	}
}

func TestMinConcurrencyKeepsRequestsInFlight(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		config simConfig
		want   int
	}{
		"single records":     {simConfig{concurrency: 1024}, 20},
		"batches":            {simConfig{opts: drain.Options{BatchRecords: 2}}, 20},
		"the sink's maximum": {simConfig{concurrency: 8}, 8},
		"max_in_flight":      {simConfig{opts: drain.Options{BatchRecords: 2, MaxInFlight: 3}}, 3},
		"strict order":       {simConfig{concurrency: 1024, opts: drain.Options{NeverOvertake: true}}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			deterministically(t, func(t *testing.T) {
				tc.config.shards = 1
				tc.config.opts.MinConcurrency = 20
				s := startSim(t, 1, tc.config, &simEndpoint{server: &simServer{workers: 1, work: 200 * ms}})
				s.push(0, "small", records(1000, nil)...)
				least := 1024
				for range 150 {
					s.wait(time.Second)
					s.locked(func() {
						least = min(least, s.e.running[0])
						if st := s.drain.Stats().Requests; st.InFlight != s.e.running[0] || st.Limit < tc.want {
							t.Fatalf("%+v, but %d requests are in flight", st, s.e.running[0])
						}
					})
				}
				if least != tc.want {
					t.Errorf("at least %d requests were in flight, want %d", least, tc.want)
				}
			})
		})
	}
}

// Two workers need 15 s for the requests of the floor.
func TestAFloorCausesFewTimeouts(t *testing.T) {
	t.Parallel()
	for timeout, most := range map[time.Duration]float64{30 * time.Second: 0, 5 * time.Second: 5} {
		t.Run(timeout.String(), func(t *testing.T) {
			deterministically(t, func(t *testing.T) {
				c := withTimeout(timeout)
				c.opts.MinConcurrency = 30
				s := startSim(t, 1, c, &simEndpoint{server: &simServer{workers: 2, work: 1010 * ms, gateway: timeout}})
				began := time.Now()
				s.push(0, "small", records(2000, nil)...)
				s.wait(15 * time.Minute)
				if got := resultOf(began, s).refusals; got > most {
					t.Errorf("%.1f timeouts of %v for 100 records, want at most %v", got, timeout, most)
				}
			})
		})
	}
}
