package drain_test

import (
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/internal/test/testtier"
)

// Each row is a backlog and an endpoint 30 ms away, with default settings.
func TestGoodRecordsArriveInTime(t *testing.T) {
	t.Parallel()
	const batches, inOrder, raw = 0, 1, 64
	type row struct {
		name        string
		concurrency int
		inFlight    int
		backlog     []*simAnswer
		flaky       float64
		limit       int
		overLimit   simAnswer
		within      time.Duration // for the last good record
		requests    int           // at most, until then
		cleared     time.Duration // for the log to be empty, if it can be
	}
	run := func(n int, a *simAnswer, good int) []*simAnswer {
		return slices.Concat(records(n, a), records(good, nil))
	}
	second := time.Second
	for i, tc := range []row{
		{"2 bad requests, 149 good", inOrder, 0, run(2, &sim500, 149), 0, 0, simAnswer{}, 20 * second, 200, 20 * second},
		{"500 bad requests, 200 good", inOrder, 0, run(500, &sim500, 200), 0, 0, simAnswer{}, 45 * second, 1400, 45 * second},
		{"9,000 too old, 1,000 fresh", batches, 0, run(9000, &sim400, 1000), 0, 0, simAnswer{}, 10 * second, 1500, 90 * second},
		{"9,000 that get 500, 1,000 good", batches, 0, run(9000, &sim500, 1000), 0, 0, simAnswer{}, 10 * second, 1500, 90 * second},
		{"9,000 too old, 1,000 fresh, in order", batches, 1, run(9000, &sim400, 1000), 0, 0, simAnswer{}, 300 * second, 11000, 300 * second},
		{"500 rejected, 200 good, raw", raw, 0, run(500, &sim400, 200), 0, 0, simAnswer{}, 5 * second, 1500, 5 * second},
		{"every other path is missing", inOrder, 0, slices.Repeat(run(1, &sim404, 1), 30), 0, 0, simAnswer{}, 5 * second, 130, 5 * second},
		{"every other request gets 500", inOrder, 0, slices.Repeat(run(1, &sim500, 1), 30), 0, 0, simAnswer{}, 20 * second, 200, 20 * second},
		{"100 good between 1,000 bad on each side", batches, 0, slices.Concat(run(1000, &sim400, 100), records(1000, &sim400)), 0, 0, simAnswer{}, 10 * second, 2500, 0},
		{"one in 500 bad", batches, 0, slices.Repeat(run(1, &sim400, 499), 40), 0, 0, simAnswer{}, 10 * second, 1100, 10 * second},
		{"half of all requests fail", batches, 0, records(50_000, nil), 0.5, 0, simAnswer{}, 15 * second, 200, 15 * second},
		{"four in five requests fail", batches, 0, records(50_000, nil), 0.8, 0, simAnswer{}, 120 * second, 600, 120 * second},
		// The order of goroutines moves these by a hundred requests. Halving each batch anew after 429 or 500
		// takes over 900.
		{"413 above 100 records", batches, 0, records(20_000, nil), 0, 100, sim413, 10 * second, 800, 10 * second},
		{"429 above 100 records", batches, 0, records(20_000, nil), 0, 100, sim429, 60 * second, 800, 60 * second},
		{"429 above 1 record, 40 bad, 20 good, in order", batches, 1, run(40, &sim400, 20), 0, 1, sim429, 35 * second, 200, 35 * second},
		{"429 above 1 record, 200 named as bad", batches, 0, run(200, &simNamed, 200), 0, 1, sim429, 300 * second, 1500, 300 * second},
		{"429 above 7 records, one in 4 bad", batches, 0, slices.Repeat(run(1, &sim400, 3), 100), 0, 7, sim429, 250 * second, 1500, 250 * second},
		{"429 above 7 records, one in 4 named as bad", batches, 0, slices.Repeat(run(1, &simNamed, 3), 100), 0, 7, sim429, 60 * second, 400, 60 * second},
		{"500 above 100 records", batches, 0, records(20_000, nil), 0, 100, sim500, 10 * second, 800, 10 * second},
		{"500 above 100 records, in order", batches, 1, records(20_000, nil), 0, 100, sim500, 30 * second, 540, 30 * second},
	} {
		t.Run(tc.name, func(t *testing.T) {
			sampleOf(t, i, 5)
			if len(tc.backlog) >= 10_000 {
				testtier.Full(t)
			}
			checkResults(t, func(t *testing.T, seed uint64) simResult {
				s := newSim(t, seed, simConfig{concurrency: tc.concurrency, shards: 1, opts: drain.Options{MaxInFlight: tc.inFlight}},
					&simEndpoint{latency: 30 * time.Millisecond, flaky: tc.flaky, limit: tc.limit, overLimit: tc.overLimit})
				s.push(0, "small", tc.backlog...)
				began := time.Now()
				s.start()
				defer s.close()
				defer s.halt()
				if !s.until(tc.within, func() bool { return len(s.missing()) == 0 }) {
					s.fail("live", "%d good records are missing after %v", len(s.missing()), tc.within)
					return simResult{}
				}
				result, last := s.resultSince(began), s.lastArrival()
				n := len(slices.DeleteFunc(slices.Clone(s.requests()), func(q simRequest) bool { return q.at.After(last) }))
				if n > tc.requests {
					s.fail("live", "%d requests, want at most %d", n, tc.requests)
				}
				if tc.cleared > 0 && !s.until(time.Until(began.Add(tc.cleared)), func() bool {
					return s.backlog() == 0
				}) {
					s.fail("live", "the log is not empty after %v", tc.cleared)
				}
				return result
			})
		})
	}
}

// A rejection gets more tries only if the endpoint rejects at random. Other failures are no reason for them,
// and under a rate limit they would take the turns of the good records.
func TestRejectionsAmongOtherFailures(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		name     string
		backlog  []*simAnswer
		flake    *simAnswer // what half of all requests get
		requests int        // at most, on average
	}{
		{"one in 100 bad, and 500 at random", slices.Repeat(slices.Concat(records(1, &sim400), records(99, nil)), 15), &sim500, 1000},
		{"400 at random", records(1500, nil), &sim400, 260},
	} {
		t.Run(tc.name, func(t *testing.T) {
			const seeds = 8
			requests := 0
			for seed := range uint64(seeds) {
				synctest.Test(t, func(t *testing.T) {
					s := newSim(t, seed, simConfig{shards: 1, opts: drain.Options{BatchRecords: 20}},
						&simEndpoint{latency: 30 * time.Millisecond, flaky: 0.5, flake: tc.flake})
					s.push(0, "small", tc.backlog...)
					s.start()
					defer s.close()
					defer s.halt()
					if !s.until(3*time.Hour, func() bool { return len(s.missing()) == 0 }) {
						s.fail("live", "%d good records are missing", len(s.missing()))
					}
					requests += len(s.requests())
				})
			}
			if requests /= seeds; requests > tc.requests {
				t.Errorf("%d requests, want at most %d", requests, tc.requests)
			}
		})
	}
}

// Random failures can look like a limit on the size for a moment, whatever their status. Once single records
// fail and then pass too, the requests must grow again at once.
func TestRandomFailuresLeaveNoLimitOnTheSize(t *testing.T) {
	t.Parallel()
	for _, answer := range []*simAnswer{&sim400, &sim500, &simReset} {
		t.Run(answer.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSim(t, 1, simConfig{shards: 1, opts: drain.Options{BatchRecords: 20}},
					&simEndpoint{latency: 30 * time.Millisecond, limit: 1, overLimit: *answer})
				s.start()
				defer s.close()
				defer s.halt()
				deliver := func(n int) (requests int) {
					before := len(s.requests())
					s.push(0, "small", records(n, nil)...)
					if !s.until(time.Hour, func() bool { return len(s.missing()) == 0 }) {
						s.fail("live", "%d good records are missing", len(s.missing()))
					}
					return len(s.requests()) - before
				}
				for range 6 { // each larger request that fails doubles the pause before the next
					s.wait(time.Minute)
					deliver(20)
				}
				s.locked(func() {
					s.e.limit = 0
					s.e.flaky = 0.5
					s.e.flake = answer
				})
				const backlog = 2000
				requests := deliver(backlog)
				t.Logf("%d requests", requests)
				if requests > backlog { // one by one, they take twice as many
					t.Errorf("%d requests for %d records, want at most one each", requests, backlog)
				}
			})
		})
	}
}

// A sink that sends records one by one needs long for a batch. A kill repeats only its last second.
func TestAKillResendsLittleOfASlowBatch(t *testing.T) {
	t.Parallel()
	const n = 100
	for _, from := range []string{"log", "dead letters"} {
		t.Run(from, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newSim(t, 1, simConfig{concurrency: 1, shards: 1}, &simEndpoint{latency: 100 * time.Millisecond})
				s.start()
				defer s.close()
				defer s.halt()
				if from == "log" {
					s.push(0, "small", records(n, nil)...)
				} else {
					s.push(0, "small", records(n, &simNamed)...)
					if !s.until(time.Hour, func() bool { return len(s.letters()) == n }) {
						t.Fatalf("%d dead letters, want %d", len(s.letters()), n)
					}
					s.locked(func() {
						for _, r := range s.e.records {
							r.bad = nil
						}
					})
					_, err := s.dead.Requeue(t.Context(), slices.Collect(maps.Keys(s.letters()))...)
					s.must(err)
				}
				s.until(time.Minute, func() bool { return len(s.missing()) <= n/2 })
				s.kill(nil)
				if !s.until(time.Minute, func() bool { return len(s.missing()) == 0 && len(s.letters()) == 0 }) {
					t.Fatalf("%d records are missing, and %d are dead letters", len(s.missing()), len(s.letters()))
				}
				s.wait(time.Minute)
				s.locked(func() {
					for i, r := range s.e.records {
						if r.accepted > 1+r.excused {
							t.Fatalf("record %d arrived %d times", i, r.accepted)
						}
					}
				})
			})
		})
	}
}

// A round of parked records is a burst, which a rate limit throttles. The good ones must not wait for the
// next round because of that.
func TestParkedRecordsPassARateLimit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const n = 120
		s := newSim(t, 1, simConfig{concurrency: 8, shards: 1}, &simEndpoint{latency: 100 * time.Millisecond})
		s.push(0, "small", slices.Repeat(slices.Concat(records(5, &sim500), records(1, nil)), n/5)...)
		s.start()
		defer s.close()
		defer s.halt()
		if s.wait(3 * time.Hour); len(s.letters()) != n {
			t.Fatalf("%d records are parked, want %d", len(s.letters()), n)
		}
		s.locked(func() {
			s.e.rate = 5
			for i := 0; i < len(s.e.records); i += 2 {
				s.e.records[i].bad = nil
			}
		})
		if !s.until(90*time.Minute, func() bool { return len(s.missing()) == 0 }) { // rounds are an hour apart
			s.fail("no good record stays dead", "%d good records are still parked", len(s.missing()))
		}
	})
}

func TestARequeueEndsTheWaitOfAParkedRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSim(t, 1, simConfig{shards: 1}, &simEndpoint{latency: 30 * time.Millisecond})
		s.start()
		defer s.close()
		defer s.halt()
		s.push(0, "small", &sim500, nil)
		s.wait(time.Hour)
		requests := len(s.requests())
		if !s.until(time.Hour, func() bool { return len(s.requests()) > requests }) || len(s.letters()) != 1 {
			t.Fatalf("want one record that is still tried; the letters are %v", s.letters())
		}
		s.wait(time.Second)
		s.locked(func() { s.e.records[0].bad = nil })
		_, err := s.dead.Requeue(t.Context(), slices.Collect(maps.Keys(s.letters()))...)
		s.must(err)
		if !s.until(2*time.Second, func() bool { return len(s.missing()) == 0 }) {
			t.Error("the record waits for its next try")
		}
	})
}

func TestTheStatsSayWhatIsConfirmedAlsoBeforeADrainRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSim(t, 1, simConfig{shards: 1}, &simEndpoint{latency: 30 * time.Millisecond})
		defer s.close()
		s.push(0, "small", nil, nil, nil)
		s.start()
		s.wait(time.Minute)
		s.halt()
		next, err := drain.New(s.views, s.sink, s.dead, s.opts)
		s.must(err)
		want := s.log.Shards()[0].Stats().Committed
		for _, d := range []*drain.Drain{s.drain, next} {
			if got := d.Stats().Shards[0].Confirmed; got != want {
				t.Errorf("confirmed up to %v, want %v", got, want)
			}
		}
	})
}
