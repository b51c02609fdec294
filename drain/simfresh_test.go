package drain_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/sinks"
)

// TestSimulationWithFreshFirst checks the properties of TestSimulation with the setting.
func TestSimulationWithFreshFirst(t *testing.T) {
	t.Parallel()
	for n := range uint64(max(*histories, testtier.Size(8, 150))) {
		seed := *firstSeed + n
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			deterministically(t, func(t *testing.T) {
				h := newHistory(t, seed, false)
				h.opts.FreshFirst = !h.opts.NeverOvertake
				h.run()
			})
		})
	}
}

// capacity is the records a second that the endpoints below accept.
const capacity = 150

// bottlenecks are ways to have that capacity.
func bottlenecks() map[string]func(*simConfig, *simEndpoint) {
	return map[string]func(*simConfig, *simEndpoint){
		"workers, raw": func(c *simConfig, e *simEndpoint) {
			c.concurrency = 1024
			e.server = &simServer{workers: 3, work: 20 * ms}
		},
		"workers, batches": func(_ *simConfig, e *simEndpoint) { e.server = &simServer{workers: 1, work: time.Second / capacity} },
		"a quota": func(c *simConfig, e *simEndpoint) {
			c.concurrency = 1024
			e.rate = capacity
		},
		"a request limit": func(c *simConfig, _ *simEndpoint) { c.opts.RequestRateLimit = capacity / 30 },
		"a record limit":  func(c *simConfig, _ *simEndpoint) { c.opts.RateLimit = capacity },
	}
}

// afterOutage returns a sim with a backlog, whose endpoint has just accepted its first request.
func afterOutage(t *testing.T, backlog int, change ...func(*simConfig, *simEndpoint)) *sim {
	c := simConfig{shards: 1, opts: drain.Options{FreshFirst: true, BatchRecords: 30}}
	e := &simEndpoint{latency: 10 * ms, outage: &simRefused}
	for _, f := range change {
		f(&c, e)
	}
	s := startSim(t, 1, c, e)
	s.push(0, "small", records(backlog, nil)...)
	s.wait(time.Minute)
	s.endOutage()
	return s
}

func (s *sim) endOutage() {
	before := len(s.missing())
	s.locked(func() { s.e.outage = nil })
	s.until(time.Minute, func() bool { return len(s.missing()) < before })
}

// trickle pushes records ten times a second, and returns their numbers.
func (s *sim) trickle(perSecond int, length time.Duration) (numbers []int) {
	first := len(s.positions)
	for range length / (100 * ms) {
		s.push(0, "small", records(perSecond/10, nil)...)
		s.wait(100 * ms)
	}
	for n := first; n < len(s.positions); n++ {
		numbers = append(numbers, n)
	}
	return numbers
}

// late returns those of the records that did not arrive within two seconds.
func (s *sim) late(numbers []int) (late []int) {
	s.wait(2 * time.Second)
	s.locked(func() {
		late = slices.DeleteFunc(slices.Clone(numbers), func(n int) bool {
			r := s.e.records[n]
			return r.accepted > 0 && r.arrived.Sub(r.pushed) <= 2*time.Second
		})
	})
	return late
}

func (s *sim) wantAllOnce() {
	s.t.Helper()
	if !s.until(time.Hour, func() bool { return s.backlog() == 0 && len(s.missing()) == 0 }) {
		s.fail("live", "%d records are missing, and %d are in the log", len(s.missing()), s.backlog())
	}
	s.wantNoNeedlessDuplicates()
}

func TestNewRecordsGoBeforeTheBacklog(t *testing.T) {
	testtier.Measurement(t)
	for name, bottleneck := range bottlenecks() {
		t.Run(name, func(t *testing.T) {
			deterministically(t, func(t *testing.T) {
				s := afterOutage(t, 40*capacity, bottleneck)
				for outage := range 2 {
					s.trickle(capacity/3, 5*time.Second)
					before := len(s.missing())
					fresh := s.trickle(capacity/3, 10*time.Second)
					if share := float64(before+len(fresh)-len(s.missing())) / (10 * capacity); share < 0.9 {
						t.Errorf("%.2f of the capacity is used", share)
					}
					if late := s.late(fresh); len(late) > 0 || !s.drain.Stats().Shards[0].Fresh.Active {
						t.Errorf("after outage %d, %d of %d new records were late", outage, len(late), len(fresh))
					}
					s.locked(func() { s.e.outage = &simRefused })
					s.trickle(capacity/3, 15*time.Second)
					s.endOutage()
				}
				s.wantAllOnce()
				if s.drain.Stats().Shards[0].Fresh.Active {
					t.Error("the second reader runs without a backlog")
				}
			})
		})
	}
}

func TestTheBacklogAdvancesBesideTooManyNewRecords(t *testing.T) {
	testtier.Measurement(t)
	testtier.Extended(t)
	for name, bottleneck := range bottlenecks() {
		t.Run(name, func(t *testing.T) {
			deterministically(t, func(t *testing.T) {
				const backlog, seconds = 20 * capacity, 20
				s := afterOutage(t, backlog, bottleneck)
				s.trickle(2*capacity, (seconds-5)*time.Second)
				last := s.trickle(2*capacity, 5*time.Second)
				if oldest := s.missing()[0]; oldest < seconds*capacity/5 {
					t.Errorf("the backlog has come to record %d, which is less than a fifth of the capacity", oldest)
				}
				if prompt := len(last) - len(s.late(last)); prompt < capacity {
					t.Errorf("%d of the last %d records arrived promptly", prompt, len(last))
				}
				s.wantAllOnce()
			})
		})
	}
}

// Metrics between the new records, skips and restarts each leave a range in the cursor.
func TestFreshFirstKeepsOrderedStreamsAndBoundsItsRanges(t *testing.T) {
	deterministically(t, func(t *testing.T) {
		s := afterOutage(t, 6000, func(c *simConfig, e *simEndpoint) {
			c.routed = true
			c.opts.RateLimit = capacity
			e.tenants, e.run, e.series = 2, 1, true
		})
		s.wait(2 * time.Second)
		logs := slices.DeleteFunc(s.trickle(40, 5*time.Second), func(n int) bool { return s.e.tenantOf(n) == 0 })
		if late := s.late(logs); len(late) > 0 {
			t.Errorf("%d of %d new logs were late", len(late), len(logs))
		}
		for round := range 12 {
			s.trickle(100, 3*time.Second)
			if ranges := len(s.views[0].Finished()); ranges > 700 {
				t.Fatalf("the cursor has %d ranges", ranges)
			}
			if round%2 == 0 {
				s.restartCleanly()
			} else {
				s.kill(nil)
			}
		}
		s.opts.FreshFirst = false
		s.restartCleanly()
		s.wantAllOnce()
		s.wantInOrder(func(n int) bool { return s.e.tenantOf(n) == 0 })
	})
}

func (s *sim) wantInOrder(among func(n int) bool) {
	s.t.Helper()
	var last time.Time
	for n, r := range s.e.records {
		if !among(n) {
			continue
		}
		if r.arrived.Before(last) {
			s.fail("order", "record %d arrived before an earlier one", n)
		}
		last = r.arrived
	}
}

type orderedHubSink struct{ *simSink }

func (s orderedHubSink) Abilities() sinks.Abilities {
	a := s.simSink.Abilities()
	a.NeedsOrder = func() bool { return true }
	return a
}

func TestFreshFirstKeepsTheOrderThatAHubAsksFor(t *testing.T) {
	deterministically(t, func(t *testing.T) {
		s := afterOutage(t, 10*capacity, bottlenecks()["a record limit"], func(c *simConfig, _ *simEndpoint) {
			c.wrap = func(s *simSink) sinks.Sink { return orderedHubSink{s} }
		})
		s.trickle(capacity/3, 5*time.Second)
		s.wantAllOnce()
		s.wantInOrder(func(int) bool { return true })
	})
}
