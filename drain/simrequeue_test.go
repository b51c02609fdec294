package drain_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/wab/record"
)

// startWithDeadLetters returns a drain without traffic whose first n records are dead letters with that status.
func startWithDeadLetters(t *testing.T, concurrency int, keyed bool, n, status int) *sim {
	c := simConfig{concurrency: concurrency, shards: 1}
	var s *sim
	if keyed {
		s = startKeyed(t, 1, c, 30*ms)
	} else {
		s = startSim(t, 1, c, &simEndpoint{latency: 30 * ms})
	}
	named := simNamed
	named.Status = status
	s.push(0, "small", records(n, &named)...)
	if !s.until(time.Hour, func() bool { return s.dead.Stats().Of(deadletter.Dead).Letters == int64(n) }) {
		t.Fatalf("want %d dead letters: %+v", n, s.dead.Stats())
	}
	return s
}

// requeueWith gives the records in [from, to) a new answer, and requeues their letters.
func (s *sim) requeueWith(a *simAnswer, from, to int) {
	var ids []record.ID
	s.locked(func() {
		for _, r := range s.e.records[from:to] {
			r.bad = a
			ids = append(ids, r.id)
		}
	})
	_, err := s.dead.Requeue(s.t.Context(), ids...)
	s.must(err)
}

func TestRepairedLettersDoNotWaitForThoseThatFailAgain(t *testing.T) {
	t.Parallel()
	const unrepaired, repaired = 300, 50
	for _, a := range []*simAnswer{&sim400, &sim500, &sim404} {
		for _, concurrency := range []int{0, 64} {
			for _, keyed := range []bool{false, true} {
				for _, later := range []time.Duration{0, time.Minute} {
					name := fmt.Sprintf("%s,concurrency=%d,keyed=%v,later=%v", a.name, concurrency, keyed, later)
					t.Run(name, func(t *testing.T) {
						synctest.Test(t, func(t *testing.T) {
							s := startWithDeadLetters(t, concurrency, keyed, unrepaired+repaired, a.Status)
							s.requeueWith(a, 0, unrepaired)
							s.wait(later)
							s.requeueWith(nil, unrepaired, unrepaired+repaired)
							s.wait(20 * time.Second)
							if missing, untried := len(s.missing()), s.dead.Stats().Requeued; missing > 0 || untried > 0 {
								t.Errorf("%d repaired letters are missing, and %d letters are untried", missing, untried)
							}
						})
					})
				}
			}
		}
	}
}

// A requeue pays for one attempt at each letter, and only if the answer does not suggest an outage.
func TestARequeueSparesAnEndpointThatFails(t *testing.T) {
	t.Parallel()
	const letters = 300
	for _, tc := range []struct {
		stored   int
		answer   *simAnswer
		requests int // at most, in five minutes
	}{
		{400, &sim400, 3 * letters},
		{400, &sim500, letters},
		{400, &sim404, letters},
		{503, &sim503, letters},
		{429, &sim429, letters},
	} {
		t.Run(fmt.Sprint(tc.stored, ",", tc.answer.name), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := startWithDeadLetters(t, 0, false, letters, tc.stored)
				before := len(s.requests())
				s.requeueWith(tc.answer, 0, letters)
				s.wait(5 * time.Minute)
				if n := len(s.requests()) - before; n > tc.requests {
					t.Errorf("%d requests, want at most %d", n, tc.requests)
				}
			})
		})
	}
}
