package drain_test

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/internal/test/testtier"
)

const ms = time.Millisecond

// paceCase is an endpoint that can take capacity records a second.
type paceCase struct {
	name     string
	capacity float64
	batch    int // records in a request; 0 sends each alone
	latency  time.Duration
	server   simServer
	flaky    float64
	flake    *simAnswer
}

func paceCases() []paceCase {
	pool := simServer{workers: 8, work: 200 * ms, spread: 0.1}
	balanced := func(backends, sick int, a *simAnswer, sticky bool) simServer {
		v := pool
		v.backends, v.sick, v.sickness, v.sticky = backends, sick, a, sticky
		return v
	}
	quota := func(rate, burst float64, a *simAnswer) simServer {
		return simServer{quota: rate, burst: burst, overQuota: a, work: 30 * ms}
	}
	return []paceCase{
		{"healthy, 200 ms away", 100, 0, 200 * ms, simServer{workers: 2, work: 20 * ms, spread: 0.1}, 0, nil},
		{"healthy, 3 s for each answer", 20, 0, ms, simServer{workers: 60, work: 3000 * ms, spread: 0.1}, 0, nil},
		{"answer times vary widely", 100, 0, ms, simServer{workers: 20, work: 200 * ms, spread: 1}, 0, nil},
		{"5% get 503", 40, 0, 30 * ms, pool, 0.05, &sim503},
		{"a third get 503", 40, 0, 30 * ms, pool, 0.33, &sim503},
		{"half get 503", 40, 0, 30 * ms, pool, 0.5, &sim503},
		{"a tenth get 429", 40, 0, 30 * ms, pool, 0.1, &sim429},
		{"a quarter get 429", 40, 0, 30 * ms, pool, 0.25, &sim429},
		{"half get 429", 40, 0, 30 * ms, pool, 0.5, &sim429},
		{"half get 500", 40, 0, 30 * ms, pool, 0.5, &sim500},
		{"2% time out", 40, 0, 30 * ms, pool, 0.02, &simHang},
		{"a third of the batches get 503", 40, 5, 30 * ms, pool, 0.33, &sim503},
		{"one of three backends answers 503", 40, 0, ms, balanced(3, 1, &sim503, false), 0, nil},
		{"two of three backends answer 503", 40, 0, ms, balanced(3, 2, &sim503, false), 0, nil},
		{"one of three backends answers 429", 40, 0, ms, balanced(3, 1, &sim429, false), 0, nil},
		{"one of four backends answers 429", 40, 0, ms, balanced(4, 1, &sim429, false), 0, nil},
		{"one of five backends answers 429", 40, 0, ms, balanced(5, 1, &sim429, false), 0, nil},
		{"one of three backends answers 404", 40, 0, ms, balanced(3, 1, &sim404, false), 0, nil},
		{"one of three backends answers 504", 40, 5, ms, balanced(3, 1, &sim504, false), 0, nil},
		{"one of three backends hangs", 40, 0, ms, balanced(3, 1, &simHang, false), 0, nil},
		{"connections stick to a sick backend", 40, 0, ms, balanced(2, 1, &sim500, true), 0, nil},
		{"a quota with 429", 50, 0, ms, quota(50, 20, &sim429), 0, nil},
		{"a quota with 503", 50, 0, ms, quota(50, 20, &sim503), 0, nil},
		{"a quota without a burst", 50, 0, ms, quota(50, 1, &sim429), 0, nil},
		{"a quota with Retry-After", 50, 0, ms, quota(50, 100, &simLater), 0, nil},
		{"a quota with Retry-After and a small burst", 50, 0, ms, quota(50, 20, &simLater), 0, nil},
		{"a quota of 2 a second", 2, 0, ms, quota(2, 5, &sim429), 0, nil},
		{"a quota of 5 batches a second", 25, 5, ms, quota(5, 5, &sim429), 0, nil},
		{"slows down beyond 8 at once", 40, 0, ms, simServer{thrashes: 8, work: 200 * ms}, 0, nil},
		{"slows down beyond 2 at once", 20, 0, ms, simServer{thrashes: 2, work: 100 * ms}, 0, nil},
		{"refuses more than 10 at once", 50, 0, ms, simServer{refuses: 10, sickness: &sim503, work: 200 * ms}, 0, nil},
		{"crashes beyond 16 at once", 80, 0, ms, simServer{crashes: 16, work: 200 * ms}, 0, nil},
		{"one worker, 1 s a record", 1, 0, ms, simServer{workers: 1, work: time.Second, gateway: 30 * time.Second}, 0, nil},
		{"a queue behind a 504", 200, 1000, ms, simServer{workers: 1, work: 5 * ms, spread: 0.1, gateway: 2 * time.Second}, 0, nil},
		{"3 s for each answer, and a tenth get 429", 10, 0, ms, simServer{workers: 30, work: 3000 * ms, spread: 0.1}, 0.1, &sim429},
	}
}

func (c paceCase) start(t *testing.T, seed uint64) *sim {
	config := simConfig{shards: 1, opts: drain.Options{BatchRecords: c.batch}}
	if c.batch == 0 {
		config.concurrency = 1024
	}
	s := newSim(t, seed, config, &simEndpoint{latency: c.latency, server: &c.server, flaky: c.flaky, flake: c.flake})
	s.start()
	return s
}

// confirmed returns how many records the running drain has delivered.
func (s *sim) confirmed() int {
	st := s.drain.Stats()
	n := st.Requeued.Delivered
	for _, shard := range st.Shards {
		n += shard.Delivered
	}
	return int(n)
}

func forEachPaceCase(t *testing.T, run func(*testing.T, paceCase, *sim) simResult) {
	testtier.Extended(t)
	t.Parallel()
	for i, c := range paceCases() {
		t.Run(c.name, func(t *testing.T) {
			sampleOf(t, i+1, 14)
			checkResults(t, func(t *testing.T, seed uint64) simResult {
				s := c.start(t, seed)
				defer s.close()
				defer s.halt()
				return run(t, c, s)
			})
		})
	}
}

// Each case runs for three minutes from a cold start, with default settings.
func TestABacklogUsesTheCapacity(t *testing.T) {
	testtier.Measurement(t)
	const seconds = 180
	forEachPaceCase(t, func(t *testing.T, c paceCase, s *sim) simResult {
		began := time.Now()
		s.push(0, "small", records(int(c.capacity*seconds), nil)...)
		s.wait(seconds * time.Second)
		share := float64(s.confirmed()) / (c.capacity * seconds)
		if share < 0.7 {
			s.fail("pace", "%.2f of the capacity, want 0.7", share)
		}
		result := resultOf(began, s)
		result.share = 100 * share
		result.seconds = s.timeToArrive(len(s.positions)/2, began).Seconds()
		return result
	})
}

// timeToArrive returns how long it took until n records had arrived.
func (s *sim) timeToArrive(n int, began time.Time) time.Duration {
	for _, q := range s.requests() {
		if q.accepted {
			n -= len(q.records)
		}
		if n <= 0 {
			return q.at.Sub(began)
		}
	}
	return time.Since(began)
}

// meanLatency returns the mean time from push to arrival. A record that has not arrived counts until now.
func (s *sim) meanLatency() (mean time.Duration) {
	s.locked(func() {
		for _, r := range s.e.records {
			mean += cmp.Or(r.arrived, time.Now()).Sub(r.pushed) / time.Duration(len(s.e.records))
		}
	})
	return mean
}

// Records arrive at a third of the capacity for two minutes.
func TestDeliveryKeepsUp(t *testing.T) {
	testtier.Measurement(t)
	forEachPaceCase(t, func(t *testing.T, c paceCase, s *sim) simResult {
		const seconds = 120
		began := time.Now()
		for n := range seconds {
			s.push(0, "small", records(int(c.capacity*float64(n+1)/3)-len(s.positions), nil)...)
			s.wait(time.Second)
		}
		share := float64(s.confirmed()) / float64(len(s.positions))
		if share < 0.8 { // those of the last 30 s may still hang
			s.fail("pace", "%.2f of the records have arrived, want 0.8", share)
		}
		result := resultOf(began, s)
		result.share = 100 * share / 3
		result.seconds = s.meanLatency().Seconds()
		return result
	})
}

// To each sender, the refusals that the others cause look random. They must not all push harder for that.
func TestSendersShareAQuota(t *testing.T) {
	testtier.Full(t)
	t.Parallel()
	seeds := []uint64{14, 20} // these have found a starved sender
	for n := range uint64(*histories) {
		seeds = append(seeds, *firstSeed+n)
	}
	for _, seed := range seeds {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			deterministically(t, func(t *testing.T) { shareAQuota(t, seed) })
		})
	}
}

func shareAQuota(t *testing.T, seed uint64) {
	const senders, quota, seconds = 20, 100, 180
	server := &simServer{quota: quota, burst: 50, overQuota: &sim429, work: 30 * ms, shared: new(sync.Mutex)}
	var all []*sim
	for i := range uint64(senders) {
		s := newSim(t, 100*seed+i, simConfig{shards: 1, concurrency: 1024}, &simEndpoint{latency: ms, server: server})
		s.push(0, "small", records(4*quota*seconds/senders, nil)...)
		s.start()
		defer s.close()
		defer s.halt()
		all = append(all, s)
	}
	all[0].wait(seconds * time.Second)
	confirmed, requests := 0, 0
	for _, s := range all {
		confirmed += s.confirmed()
		requests += len(s.requests())
	}
	slowest := slices.MinFunc(all, func(a, b *sim) int { return a.confirmed() - b.confirmed() })
	least := slowest.confirmed()
	t.Logf("%d records in %d requests, and %d of the slowest sender", confirmed, requests, least)
	if confirmed < 0.7*quota*seconds || requests > 2*confirmed || least < seconds/10 {
		slowest.fail("pace", "want 0.7 of the quota, at most half of the requests refused, and no sender starved")
	}
}

// Each endpoint changes after a minute, to one that takes 40 records a second.
func TestDeliveryFollowsAChange(t *testing.T) {
	testtier.Full(t)
	t.Parallel()
	pool := func(workers int, work time.Duration) simServer {
		return simServer{workers: workers, work: work, spread: 0.1}
	}
	for _, tc := range []struct {
		name          string
		before, after simServer
	}{
		{"more workers", pool(1, 500*ms), pool(20, 500*ms)},
		{"somewhat slower answers", pool(4, 200*ms), pool(12, 300*ms)},
		{"much slower answers", pool(2, 100*ms), pool(20, 500*ms)},
		{"a higher quota", simServer{quota: 4, burst: 5, overQuota: &sim429}, simServer{quota: 40, burst: 5, overQuota: &sim429}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			checkResults(t, func(t *testing.T, seed uint64) simResult {
				before, after := tc.before, tc.after
				e := &simEndpoint{latency: ms, server: &before}
				s := startSim(t, seed, simConfig{shards: 1, concurrency: 1024}, e)
				s.push(0, "small", records(7000, nil)...)
				s.wait(time.Minute)
				s.locked(func() { e.server = &after })
				s.wait(time.Minute)
				confirmed, from := s.confirmed(), time.Now()
				s.wait(time.Minute)
				share := float64(s.confirmed()-confirmed) / (40 * 60)
				if share < 0.7 {
					s.fail("pace", "%.2f of the capacity, want 0.7", share)
				}
				result := resultOf(from, s)
				result.share = 100 * share
				return result
			})
		})
	}
}
