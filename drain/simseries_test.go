package drain_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/sinks"
)

// metricsSink has the abilities that decide the order of the OTLP sink's metrics.
type metricsSink struct{ *simSink }

func (s metricsSink) Abilities() sinks.Abilities {
	a := s.simSink.Abilities()
	a.KeepsOrder = false
	a.IgnoresBatchKey = true
	return a
}

// startMetrics starts a drain with the default options, whose records are all metrics of one tenant.
func startMetrics(t *testing.T) *sim {
	c := simConfig{shards: 1, wrap: func(s *simSink) sinks.Sink { return metricsSink{s} }}
	s := newSim(t, 1, c, &simEndpoint{latency: 30 * ms, tenants: 1, run: 1, series: true})
	s.start()
	t.Cleanup(s.close)
	t.Cleanup(s.halt)
	return s
}

// overtakenWithin waits until the endpoint has a record after record n, and reports whether that took at
// most limit.
func (s *sim) overtakenWithin(limit time.Duration, n int) bool {
	return s.until(limit, func() (overtaken bool) {
		s.locked(func() {
			overtaken = slices.ContainsFunc(s.e.records[n+1:], func(r *simRecord) bool { return r.accepted > 0 })
		})
		return overtaken
	})
}

func TestMetricsWaitAMinuteForAFailingRequest(t *testing.T) {
	for _, a := range []*simAnswer{&sim500, &sim504, &simReset, &simHang} {
		t.Run(a.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := startMetrics(t)
				s.push(0, "small", a)
				s.wait(time.Second)
				s.push(0, "small", nil, nil)
				if s.overtakenWithin(59*time.Second, 0) {
					s.fail("order", "the request was overtaken within a minute")
				}
				if !s.overtakenWithin(time.Minute, 0) {
					s.fail("live", "later metrics still wait after two minutes")
				}
			})
		})
	}
}

func TestMetricsAlwaysWaitForAThrottledOrDeniedRequest(t *testing.T) {
	forbidden := answers(sinks.Hold, 403)
	for _, a := range []*simAnswer{&sim429, &sim503, &simLater, &sim404, &forbidden} {
		t.Run(a.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := startMetrics(t)
				s.push(0, "small", nil, a, nil)
				s.wait(time.Second)
				s.push(0, "small", nil, nil)
				if s.overtakenWithin(time.Hour, 1) {
					s.fail("order", "the request was overtaken")
				}
				s.locked(func() { s.e.records[1].bad = nil })
				s.wantArrivals(0, 1, 2, 3, 4)
			})
		})
	}
}

// A store that starts up often answers 503 for minutes, and then fails once more in another way.
func TestAnOutageDoesNotUseUpTheMinuteThatMetricsWait(t *testing.T) {
	for _, outage := range []*simAnswer{&sim429, &sim503, &sim404, &simRefused} {
		for _, length := range []time.Duration{90 * time.Second, 2 * time.Minute, 5 * time.Minute} {
			t.Run(outage.name+","+length.String(), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					s := startMetrics(t)
					s.locked(func() { s.e.outage = &simReset })
					s.push(0, "small", nil)
					s.wait(time.Second)
					s.push(0, "small", nil, nil)
					s.locked(func() { s.e.outage = outage })
					s.wait(length)
					s.locked(func() { s.e.outage = &sim500 })
					for before := len(s.requests()); len(s.requests()) == before; {
						s.wait(10 * ms)
					}
					s.locked(func() { s.e.outage = nil })
					s.wantArrivals(0, 1, 2)
				})
			})
		}
	}
}

// wantArrivals waits for all records, and checks the order in which the endpoint has accepted them.
func (s *sim) wantArrivals(want ...int) {
	s.until(time.Hour, func() bool { return len(s.missing()) == 0 })
	var arrived []int
	for _, q := range s.requests() {
		if q.accepted {
			arrived = append(arrived, q.records...)
		}
	}
	if !slices.Equal(arrived, want) {
		s.fail("order", "the endpoint has %v, want %v", arrived, want)
	}
}
