package drain_test

import (
	"slices"
	"testing"
	"time"

	"github.com/weir-agent/weir/drain"
)

// scarcePermits is a way in which a sink gets a request only every few seconds.
type scarcePermits struct {
	requestsPerSecond float64
	parkedGet         *simAnswer
	keyed             bool
}

func waysOfScarcePermits() map[string]scarcePermits {
	return map[string]scarcePermits{
		"a streak of 429":        {parkedGet: &sim429},
		"a rate limit":           {requestsPerSecond: 0.1, parkedGet: &sim500},
		"a rate limit with keys": {requestsPerSecond: 0.1, parkedGet: &sim500, keyed: true},
	}
}

const failingLetters = 12

// startWithFailingLetters returns a sim whose first records are parked, keep failing, and use every permit.
func startWithFailingLetters(t *testing.T, way scarcePermits) *sim {
	c := simConfig{shards: 1, opts: drain.Options{BatchRecords: 1, RequestRateLimit: way.requestsPerSecond}}
	e := &simEndpoint{latency: 100 * ms}
	if way.keyed {
		withKeys(&c, e, func(n int) int { return 1 + n })
	}
	s := newSim(t, 1, c, e)
	t.Cleanup(s.close)
	s.push(0, "small", records(failingLetters+1, way.parkedGet)...)
	for n := range failingLetters {
		s.storeCopy(n, 1)
	}
	s.locked(func() { e.records[failingLetters].bad = nil })
	s.log.Shards()[0].Confirm(s.positions[failingLetters], nil)
	s.start()
	t.Cleanup(s.halt)
	s.wait(time.Minute)
	return s
}

func TestANewRecordGoesBeforeParkedOnesThatKeepFailing(t *testing.T) {
	for name, way := range waysOfScarcePermits() {
		t.Run(name, func(t *testing.T) {
			deterministically(t, func(t *testing.T) {
				s := startWithFailingLetters(t, way)
				s.awaitRequests(1)
				s.wait(5 * time.Second) // the next parked record is now waiting for a permit
				before := len(s.requests())
				s.push(0, "small", nil)
				s.awaitRequests(1)
				if next := s.requests()[before]; !next.accepted {
					t.Errorf("the next request had record %v, want the new record", next.records)
				}
			})
		})
	}
}

// The pauses of a long streak reach 50 s, although the endpoint may refuse only the parked records.
func TestANewRecordDoesNotWaitOutThePauseOfParkedOnes(t *testing.T) {
	deterministically(t, func(t *testing.T) {
		s := startWithFailingLetters(t, scarcePermits{parkedGet: &sim429})
		s.wait(2 * time.Minute)
		s.awaitRequests(1)
		s.push(0, "small", nil)
		if !s.until(30*time.Second, func() bool { return len(s.missing()) == 0 }) {
			t.Error("the new record did not arrive within 30 s")
		}
	})
}

func TestParkedRecordsKeepAShareOfScarcePermits(t *testing.T) {
	for name, way := range waysOfScarcePermits() {
		if way.requestsPerSecond == 0 { // the first accepted record ends a streak, and permits are then plentiful
			continue
		}
		t.Run(name, func(t *testing.T) {
			deterministically(t, func(t *testing.T) {
				const backlog, oneIn = 40, 10
				s := startWithFailingLetters(t, way)
				before := len(s.requests())
				s.push(0, "small", records(backlog, nil)...)
				s.awaitRequests(backlog)
				isOfBacklog := func(q simRequest) bool { return q.accepted }
				ofParked := slices.DeleteFunc(slices.Clone(s.requests()[before:][:backlog]), isOfBacklog)
				if len(ofParked) < backlog/oneIn {
					t.Errorf("parked records got %d of %d requests, want one in %d", len(ofParked), backlog, oneIn)
				}
			})
		})
	}
}

// awaitRequests waits until the endpoint has got n more requests.
func (s *sim) awaitRequests(n int) {
	s.t.Helper()
	want := len(s.requests()) + n
	for end := time.Now().Add(time.Hour); len(s.requests()) < want; s.wait(100 * ms) {
		if time.Now().After(end) {
			s.t.Fatalf("the endpoint has got %d requests, want %d", len(s.requests()), want)
		}
	}
}
