package drain_test

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/wab/record"
)

// The limit counts the records in the log. The outage fills three fifths of it.
func TestFreshFirstStaysWithinALimitThatSufficesWithoutIt(t *testing.T) {
	testtier.Measurement(t)
	for _, percent := range []int{30, 70, 90} {
		t.Run(fmt.Sprint(percent, "% of the capacity"), func(t *testing.T) {
			deterministically(t, func(t *testing.T) {
				rate := capacity * percent / 100 / 10 * 10
				limit := int64(20 * rate * 5 / 3)
				var started atomic.Pointer[sim]
				s := afterOutage(t, 20*rate, bottlenecks()["a record limit"], func(c *simConfig, _ *simEndpoint) {
					c.opts.NearLimit = func() string {
						if s := started.Load(); s != nil && s.backlog() > limit*2/3 {
							return "the limit"
						}
						return ""
					}
				})
				started.Store(s)
				var stoppedBy []string
				for range 120 {
					s.trickle(rate, time.Second)
					if s.backlog() > limit {
						t.Fatalf("the log has %d records, and its limit is %d", s.backlog(), limit)
					}
					stoppedBy = append(stoppedBy, s.drain.Stats().Shards[0].Fresh.StoppedBy)
				}
				if got, want := slices.Contains(stoppedBy, "the limit"), percent > 50; got != want {
					t.Errorf("the statistics name the limit: %v, want %v", got, want)
				}
				s.wantAllOnce()
				if st := s.drain.Stats().Shards[0].Fresh; st != (drain.FreshStats{}) {
					t.Errorf("without a backlog, got %+v", st)
				}
			})
		})
	}
}

// hubSim is a hub, whose test chooses how long each record has been at its edge.
type hubSim struct {
	*sim
	mu     sync.Mutex
	stored []time.Time
}

func startHub(t *testing.T, bottleneck func(*simConfig, *simEndpoint)) *hubSim {
	h := new(hubSim)
	c := simConfig{shards: 1, opts: drain.Options{FreshFirst: true, BatchRecords: 30}}
	c.opts.FirstStored = func(r *record.Record) time.Time {
		h.mu.Lock()
		defer h.mu.Unlock()
		return h.stored[numberOf(r)]
	}
	e := &simEndpoint{latency: 10 * ms}
	bottleneck(&c, e)
	h.sim = startSim(t, 1, c, e)
	return h
}

// receive pushes records that were stored at that time, and returns their numbers.
func (h *hubSim) receive(n int, stored time.Time) (numbers []int) {
	h.mu.Lock()
	for range n {
		numbers = append(numbers, len(h.stored))
		h.stored = append(h.stored, stored)
	}
	h.mu.Unlock()
	h.push(0, "small", records(n, nil)...)
	return numbers
}

// catchUp is an edge that sends its backlog at three times the hub's capacity, and new records twice a second.
func (h *hubSim) catchUp(length time.Duration, backlogFrom time.Time) (fresh []int) {
	for step := range length / (100 * ms) {
		h.receive(3*capacity/10, backlogFrom)
		h.wait(100 * ms)
		if step%5 == 4 {
			fresh = append(fresh, h.receive(5, time.Now().Add(-500*ms))...)
		}
	}
	return fresh
}

func TestAHubSendsTheNewRecordsOfAReturningEdgeFirst(t *testing.T) {
	testtier.Measurement(t)
	testtier.Extended(t)
	for name, bottleneck := range bottlenecks() {
		t.Run(name, func(t *testing.T) {
			deterministically(t, func(t *testing.T) {
				h := startHub(t, bottleneck)
				fresh := h.catchUp(20*time.Second, time.Now().Add(-time.Hour))
				// This backlog is newer than the start of the hub's catch-up.
				fresh = append(fresh, h.catchUp(10*time.Second, time.Now().Add(-10*time.Second))...)
				h.wait(3 * time.Second)
				late := slices.DeleteFunc(slices.Clone(fresh), func(n int) bool {
					r := h.e.records[n]
					return r.accepted > 0 && r.arrived.Sub(h.stored[n]) <= 3*time.Second
				})
				if 100*len(late) > len(fresh) {
					t.Errorf("%d of %d new records took over 3 s: %v", len(late), len(fresh), late)
				}
				h.wantAllOnce()
			})
		})
	}
}

func TestAHubSendsNewRecordsFirstDespiteASlowClock(t *testing.T) {
	deterministically(t, func(t *testing.T) {
		h := startHub(t, bottlenecks()["workers, raw"])
		const clockError = 5 * time.Second
		h.receive(40*capacity, time.Now().Add(-clockError))
		h.wait(2 * clockError)
		var fresh []int
		for range 50 {
			fresh = append(fresh, h.receive(5, time.Now().Add(-clockError))...)
			h.wait(100 * ms)
		}
		if late := h.late(fresh); len(late) > 0 {
			t.Errorf("%d new records were late", len(late))
		}
	})
}

func TestTheDelayOfNewRecordsIsMeasured(t *testing.T) {
	deterministically(t, func(t *testing.T) {
		s := afterOutage(t, 40*capacity, bottlenecks()["a record limit"])
		s.wait(time.Second)
		prompt := len(s.trickle(capacity/3, 5*time.Second))
		s.wait(2 * time.Second)
		st := s.drain.Stats().Shards[0]
		longest := s.longestDelay(len(s.positions) - prompt)
		if d := st.NewRecordDelay; int(d.Times.Count()) != prompt || (d.Recent-longest).Abs() > 20*ms || !st.Fresh.Skipped.IsZero() {
			t.Errorf("got %+v and %+v, want %d records within %v", d, st.Fresh, prompt, longest)
		}

		tooMany := len(s.trickle(2*capacity, 10*time.Second))
		if s.drain.Stats().Shards[0].Fresh.Skipped.IsZero() {
			t.Error("the statistics do not show that new records were skipped")
		}
		s.wantAllOnce()
		d := s.drain.Stats().Shards[0].NewRecordDelay
		if int(d.Times.Count()) != prompt+tooMany || d.Times.Quantile(0.99) < 30*time.Second || d.IsRecent {
			t.Errorf("got %+v, want all %d new records, with the skipped ones", d, prompt+tooMany)
		}
	})
}

func TestTheStatisticsSayThatAnOrderedStreamEndsFreshFirst(t *testing.T) {
	deterministically(t, func(t *testing.T) {
		s := afterOutage(t, 9000, func(c *simConfig, e *simEndpoint) {
			c.opts.RateLimit = capacity
			e.tenants, e.run, e.series = 2, 1, true
		})
		s.trickle(100, 20*time.Second)
		if st := s.drain.Stats().Shards[0].Fresh; st.Active || st.StoppedBy != "ordered_stream" {
			t.Errorf("got %+v", st)
		}
	})
}

func TestTheDelayOfKeysWithoutAQueueIsMeasured(t *testing.T) {
	deterministically(t, func(t *testing.T) {
		s := startTenants(t, 1, simConfig{concurrency: 1024}, &simEndpoint{latency: 40 * ms})
		s.pushKeys("small", nil, slices.Repeat([]int{1}, 2000)...)
		s.traffic(30*time.Second, 1, nil)
		s.wait(time.Second)
		d := s.drain.Stats().Shards[0].UnqueuedKeyDelay
		if int(d.Times.Count()) != s.quiet+1 || d.Recent != 40*ms {
			t.Errorf("got %+v, want %d records after 40 ms", d, s.quiet+1)
		}
		s.wait(20 * time.Second)
		if d := s.drain.Stats().Shards[0].UnqueuedKeyDelay; d.IsRecent {
			t.Errorf("only the busy key is being delivered, but got %+v", d)
		}
	})
}
