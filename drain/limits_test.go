package drain_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/sinks"
)

// withSim runs f in virtual time on a simulation that has started.
func withSim(t *testing.T, c simConfig, e *simEndpoint, f func(*testing.T, *sim)) {
	synctest.Test(t, func(t *testing.T) {
		s := newSim(t, *firstSeed, c, e)
		s.start()
		defer s.close()
		defer s.halt()
		f(t, s)
	})
}

func TestTheRequestRateLimitCountsEveryRequest(t *testing.T) {
	for _, rate := range []float64{0.01, 0.5, 50} {
		for _, concurrency := range []int{0, 64} {
			t.Run(fmt.Sprint(rate, "/", concurrency), func(t *testing.T) {
				c := simConfig{shards: 2, concurrency: concurrency, opts: drain.Options{RequestRateLimit: rate, BatchRecords: 2}}
				withSim(t, c, &simEndpoint{latency: ms}, func(t *testing.T, s *sim) {
					s.push(0, "small", &sim400, nil, &sim500) // for retries, probes and parked records
					s.push(0, "small", records(200, nil)...)
					s.push(1, "small", records(200, nil)...)
					gap := time.Duration(float64(time.Second) / rate)
					s.wait(100 * gap)
					all := s.requests()
					for i := 1; i < len(all); i++ {
						if apart := all[i].at.Sub(all[i-1].at); apart < gap-2*ms {
							t.Fatalf("two requests are %v apart, want %v", apart, gap)
						}
					}
					if len(all) < 95 {
						t.Errorf("%d requests, want 100", len(all))
					}
				})
			})
		}
	}
}

func TestTheByteRateLimit(t *testing.T) {
	for name, tc := range map[string]struct {
		recordBytes, concurrency int
		requestRate              float64
	}{
		"batches":                  {500, 0, 0},
		"single records":           {500, 64, 0},
		"records above the limit":  {5000, 0, 0},
		"with a low request limit": {500, 0, 0.2},
	} {
		t.Run(name, func(t *testing.T) {
			opts := drain.Options{ByteRateLimit: 1000, RequestRateLimit: tc.requestRate}
			c := simConfig{shards: 2, concurrency: tc.concurrency, opts: opts}
			withSim(t, c, &simEndpoint{latency: ms}, func(t *testing.T, s *sim) {
				for i := range 150_000 / tc.recordBytes {
					s.push(i%2, strings.Repeat("x", tc.recordBytes-4), nil)
				}
				s.wait(100 * time.Second)
				if got := s.confirmed() * tc.recordBytes; got < 95_000 || got > 105_000 {
					t.Errorf("%d bytes in 100 s, want 100,000", got)
				}
			})
		})
	}
}

// The HTTP sink would repeat a request after a 502 by itself, without waiting for the limit.
func TestUnderARateLimitOnlyTheDrainRetries(t *testing.T) {
	r := newRig(t, nil, nil)
	e := (&endpoint{script: respondWith(502, 502)}).start(t, onlyPlain()[0])
	r.push("a record")
	r.deliver(e, setup{drain: drain.Options{RequestRateLimit: 1000}})
	r.ledger(e, 0)
	if attempts := r.shard().Attempts; attempts != 3 {
		t.Errorf("%d attempts, want one for each of 3 requests", attempts)
	}
}

// splitting is a sink that needs a request for each record, and does not declare it.
type splitting struct{ *simSink }

func (s splitting) Deliver(ctx context.Context, b sinks.Batch) (out []sinks.Outcome) {
	for i := range b.Records {
		if b.Monitor.(interface{ AwaitRequest(context.Context) error }).AwaitRequest(ctx) != nil {
			return sinks.Same(len(b.Records), simRefused.Outcome)
		}
		out = append(out, s.request(ctx, b, b.Records[i:i+1])...)
	}
	return out
}

func TestRequestsWithinACallWaitForTheLimitWithoutTimingOut(t *testing.T) {
	c := simConfig{shards: 1, opts: drain.Options{RequestRateLimit: 0.01}}
	c.wrap = func(s *simSink) sinks.Sink { return splitting{s} }
	withSim(t, c, &simEndpoint{latency: ms}, func(t *testing.T, s *sim) {
		s.push(0, "small", nil, nil, nil)
		s.wait(time.Hour)
		all := s.requests()
		if took := all[len(all)-1].at.Sub(all[0].at); len(all) != 3 || took != 200*time.Second {
			t.Errorf("%d requests in %v, want 3 in 200 s", len(all), took)
		}
	})
}

type parallel struct{ *simSink }

func (s parallel) Abilities() sinks.Abilities {
	a := s.simSink.Abilities()
	a.Parallel = true
	return a
}

func TestOneBatchInFlightIsSentInParallelOnlyOnRequest(t *testing.T) {
	asked := func(s *simSink) sinks.Sink { return parallel{s} }
	for _, tc := range []struct {
		wrap          func(*simSink) sinks.Sink
		neverOvertake bool
		want          int
	}{{nil, false, 1}, {asked, false, 32}, {asked, true, 1}} {
		opts := drain.Options{MaxInFlight: 1, NeverOvertake: tc.neverOvertake}
		c := simConfig{shards: 1, concurrency: 32, wrap: tc.wrap, opts: opts}
		withSim(t, c, &simEndpoint{latency: 100 * ms}, func(t *testing.T, s *sim) {
			s.push(0, "small", records(300, nil)...)
			s.wait(time.Minute)
			if s.e.most != tc.want {
				t.Errorf("%d requests in flight, want %d", s.e.most, tc.want)
			}
		})
	}
}

func TestRetryNowEndsTheWaitOfAParkedRecord(t *testing.T) {
	withSim(t, simConfig{shards: 1}, &simEndpoint{latency: ms}, func(t *testing.T, s *sim) {
		s.push(0, "small", nil, &sim500, nil, nil)
		s.wait(30 * time.Minute)
		if len(s.letters()) == 0 {
			t.Fatal("nothing is parked")
		}
		s.repair(1)
		s.drain.RetryNow()
		s.wait(time.Second)
		if letters := s.letters(); len(letters) > 0 {
			t.Errorf("%d records are still parked", len(letters))
		}
	})
}

func TestRetryNowEndsThePause(t *testing.T) {
	for _, a := range []*simAnswer{&sim404, &sim429, &sim500, &sim503, &simRefused} {
		t.Run(a.name, func(t *testing.T) {
			withSim(t, simConfig{shards: 2}, &simEndpoint{latency: ms, outage: a}, func(t *testing.T, s *sim) {
				s.push(0, "small", nil)
				s.push(1, "small", nil)
				s.wait(5 * time.Minute)
				s.locked(func() { s.e.outage = nil })
				s.drain.RetryNow()
				s.wait(10 * ms)
				if missing := s.missing(); len(missing) > 0 {
					t.Errorf("records %v still wait", missing)
				}
			})
		})
	}
}
