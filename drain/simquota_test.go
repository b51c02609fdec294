package drain_test

import (
	"flag"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/sinks"
)

var allQuotas = flag.Bool("all-quotas", false, "run every row of the quota table, not a sample")

// The algorithms of rate limiters.
const (
	tokenBucket   = "bucket"  // with a burst of 5
	noBurst       = "spacing" // the default of nginx
	fixedWindow   = "fixed"
	slidingWindow = "sliding" // which also counts the requests that it refuses
)

// simLimiter accepts limit requests in each window.
type simLimiter struct {
	algorithm  string
	limit      int
	window     time.Duration
	status     int
	retryAfter bool

	refused int
	emptyAt time.Time   // of the bucket
	counted []time.Time // in the window
}

// answer returns nil if the request is accepted.
func (l *simLimiter) answer(now time.Time) *simAnswer {
	wait := l.admit(now)
	if wait <= 0 {
		return nil
	}
	l.refused++
	a := answers(sinks.Retry, l.status)
	if l.retryAfter {
		a.RetryAfter = (wait + time.Second - 1).Truncate(time.Second)
	}
	return &a
}

// admit counts a request. For one that is refused, it returns the time until another would be accepted.
func (l *simLimiter) admit(now time.Time) time.Duration {
	switch l.algorithm {
	case tokenBucket:
		return l.admitToBucket(5, now)
	case noBurst:
		return l.admitToBucket(1, now)
	case fixedWindow:
		now, late := now.Truncate(l.window), now.Sub(now.Truncate(l.window))
		return l.admitToWindow(now) - late
	}
	return l.admitToWindow(now)
}

func (l *simLimiter) admitToBucket(burst time.Duration, now time.Time) time.Duration {
	each := l.window / time.Duration(l.limit)
	level := max(l.emptyAt.Sub(now), 0)
	wait := level - (burst-1)*each
	if wait <= 0 {
		l.emptyAt = now.Add(level + each)
	}
	return wait
}

func (l *simLimiter) admitToWindow(now time.Time) time.Duration {
	l.counted = append(l.counted, now)
	for now.Sub(l.counted[0]) >= l.window {
		l.counted = l.counted[1:]
	}
	if len(l.counted) <= l.limit {
		return 0
	}
	return l.counted[len(l.counted)-l.limit].Add(l.window).Sub(now)
}

// quotaCase is senders with a backlog and default settings, behind one limiter.
type quotaCase struct {
	simLimiter
	senders, shards int
	inOrder         bool
	batch           int // records in a request; 1 is the format raw
}

func (c quotaCase) String() string {
	return fmt.Sprintf("%s,%d_in_%v,%d,retry-after=%v,senders=%d,shards=%d,batch=%d,in-order=%v",
		c.algorithm, c.limit, c.window, c.status, c.retryAfter, c.senders, c.shards, c.batch, c.inOrder)
}

func quotaCases() (all []quotaCase) {
	for _, algorithm := range []string{tokenBucket, noBurst, fixedWindow, slidingWindow} {
		for _, quota := range []simLimiter{
			{limit: 10, window: time.Minute},
			{limit: 30, window: time.Minute},
			{limit: 100, window: time.Minute},
			{limit: 300, window: time.Minute},
			{limit: 20, window: time.Second},
		} {
			for i := range 16 {
				c := quotaCase{simLimiter: quota}
				c.algorithm = algorithm
				c.batch = []int{1, 3}[i%2]
				c.senders = []int{1, 6}[i/2%2]
				c.retryAfter = i/4%2 == 1
				c.status = []int{429, 503}[i/8]
				c.shards = []int{1, 1, 2}[len(all)%3]
				c.inOrder = len(all)%3 == 1
				all = append(all, c)
			}
		}
	}
	return all
}

// measure returns the result in the steady state. The share counts records, so a probe or a halved batch wastes a
// part of its request.
func (c quotaCase) measure(t *testing.T, seed uint64) simResult {
	warmUp, measured := 5, max(6, 400/c.limit) // windows
	if c.window == time.Second {
		warmUp, measured = 60, 60
	}
	if c.algorithm == slidingWindow && c.status == 503 && c.window == time.Minute {
		warmUp += 60 * c.senders / c.limit // a lockout with 503 looks like an outage, so the backoff grows slowly
	}
	server := &simServer{limiter: &c.simLimiter, work: 5 * ms, spread: 0.1, shared: new(sync.Mutex)}
	config := simConfig{shards: c.shards, opts: drain.Options{BatchRecords: c.batch}}
	if c.batch == 1 {
		config = simConfig{shards: c.shards, concurrency: 1024}
	}
	if c.inOrder {
		config.opts.MaxInFlight = 1
	}
	var all []*sim
	for i := range uint64(c.senders) {
		s := newSim(t, 100*seed+i, config, &simEndpoint{latency: 4 * ms, server: server})
		s.start()
		defer s.close()
		defer s.halt()
		all = append(all, s)
	}
	from := time.Now().Add(time.Duration(warmUp) * c.window)
	for range warmUp + measured {
		for _, s := range all {
			for backlog := 2 * c.limit * c.batch; len(s.positions)-s.confirmed() < backlog; {
				for shard := range c.shards {
					s.push(shard, "small", records(backlog/c.shards, nil)...)
				}
			}
		}
		all[0].wait(c.window)
	}
	delivered := 0
	for _, s := range all {
		for _, q := range s.requests() {
			if *showRequests > 0 {
				t.Log(q.at.UTC().Format("15:04:05.000"), q.records, q.accepted)
			}
			if q.accepted && !q.at.Before(from) {
				delivered += len(q.records)
			}
		}
	}
	result := resultOf(from, all...)
	result.share = 100 * float64(delivered) / float64(measured*c.limit*c.batch)
	return result
}

// promise returns the bounds of "Quotas" in docs/guides/delivery.md and docs/development/special-runs.md.
func (c quotaCase) promise() (leastShare, mostRefusals float64) {
	mostRefusals = map[int]float64{429: 1, 503: 4}[c.status]
	switch {
	case c.algorithm == slidingWindow && c.senders > 1 && c.limit == 10:
		return 0.11, 6 * mostRefusals // no lockout
	case c.algorithm == slidingWindow && c.senders > 1:
		return 0.11, 4 * mostRefusals
	case c.algorithm == slidingWindow:
		return 0.4, mostRefusals // each search for the limit uses up some of it
	case c.algorithm == noBurst && c.senders > 1:
		return 0.13, 1.7 * mostRefusals // senders that do not coordinate collide, as in ALOHA
	case c.inOrder && c.senders > 1 && c.window == time.Second && c.status == 429:
		return 0.7, 1.4 // one of them can take the quota for an unhealthy backend
	}
	return 0.7, mostRefusals
}

// checkPromise returns the result of a run, and checks it against the manual.
func (c quotaCase) checkPromise(t *testing.T, seed uint64) simResult {
	result := c.measure(t, seed)
	share, refusals := result.share/100, result.refusals/(result.requests-result.refusals)
	leastShare, mostRefusals := c.promise()
	if share < leastShare || refusals > mostRefusals {
		t.Errorf("seed %d: %.2f of the quota and %.2f refusals for each accepted request, want at least %v and at most %v",
			seed, share, refusals, leastShare, mostRefusals)
	}
	return result
}

func TestQuotas(t *testing.T) {
	testtier.Measurement(t)
	testtier.Extended(t)
	t.Parallel()
	for i, c := range quotaCases() {
		switch {
		case i%7 == 0:
			t.Run(c.String(), func(t *testing.T) {
				sampleOf(t, i, 7*16)
				if *recordResults { // the table covers every seed, also one that ends just below the manual's share
					checkResults(t, c.measure)
				} else {
					checkResults(t, c.checkPromise)
				}
			})
		case *allQuotas:
			t.Run(c.String(), func(t *testing.T) {
				deterministically(t, func(t *testing.T) { t.Logf("%+v", c.checkPromise(t, *firstSeed)) })
			})
		}
	}
}

// A low quota must not slow down an endpoint that no longer has it, even if an unhealthy backend gives the
// same answer.
func TestALowQuotaIsForgotten(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		server simServer
		flaky  float64
		within time.Duration
	}{
		"healthy":                          {simServer{}, 0, 2 * time.Minute},
		"half get 429":                     {simServer{}, 0.5, 15 * time.Minute},
		"one of two backends answers 429":  {simServer{backends: 2, sick: 1, sickness: &sim429}, 0, 5 * time.Minute},
		"two of three backends answer 503": {simServer{backends: 3, sick: 2, sickness: &sim503}, 0, 5 * time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			testtier.Full(t)
			checkResults(t, func(t *testing.T, seed uint64) simResult {
				limiter := &simLimiter{algorithm: tokenBucket, limit: 30, window: time.Minute, status: 429}
				e := &simEndpoint{latency: 30 * ms, server: &simServer{limiter: limiter}, flake: &sim429}
				s := startSim(t, seed, simConfig{shards: 1, concurrency: 1024}, e)
				s.push(0, "small", records(1500, nil)...)
				s.wait(3 * time.Minute)
				server := tc.server
				s.locked(func() { e.server, e.flaky = &server, tc.flaky })
				began := time.Now()
				if !s.until(tc.within, func() bool { return len(s.missing()) == 0 }) {
					s.fail("pace", "%d records are missing after %v", len(s.missing()), tc.within)
				}
				return s.resultSince(began)
			})
		})
	}
}

func TestDeliveryResumesSoonAfterAnOutage(t *testing.T) {
	for _, tc := range []struct {
		answer         *simAnswer
		length, within time.Duration
	}{
		{&sim500, time.Hour, 6 * time.Second},
		{&sim503, 2 * time.Minute, 7 * time.Second},
		{&sim503, time.Hour, 61 * time.Second},
		{&sim429, 10 * time.Second, 7 * time.Second},
		{&sim429, time.Hour, 61 * time.Second},
	} {
		t.Run(fmt.Sprint(tc.answer.name, ",", tc.length), func(t *testing.T) {
			checkResults(t, func(t *testing.T, seed uint64) simResult {
				e := &simEndpoint{latency: 10 * ms, outage: tc.answer}
				s := startSim(t, seed, simConfig{shards: 1, concurrency: 1024}, e)
				began := time.Now()
				s.push(0, "small", records(100, nil)...)
				s.wait(tc.length)
				s.locked(func() { e.outage = nil })
				if !s.until(tc.within, func() bool { return len(s.missing()) == 0 }) {
					t.Errorf("records wait for over %v", tc.within)
				}
				result := s.resultSince(began)
				result.seconds -= tc.length.Seconds()
				return result
			})
		})
	}
}

func TestBadRecordsAreIsolatedUnderALowQuota(t *testing.T) {
	for i, bad := range []*simAnswer{&sim400, &sim500, &sim400, &sim500} {
		algorithm := []string{tokenBucket, noBurst}[i/2]
		t.Run(bad.name+","+algorithm, func(t *testing.T) {
			sampleOf(t, i, 3)
			checkResults(t, func(t *testing.T, seed uint64) simResult {
				e := &simEndpoint{latency: 30 * ms}
				e.limiter = &simLimiter{algorithm: algorithm, limit: 10, window: time.Minute, status: 429}
				s := startSim(t, seed, simConfig{shards: 1, opts: drain.Options{BatchRecords: 20}}, e)
				began := time.Now()
				s.push(0, "small", slices.Repeat(slices.Concat(records(1, bad), records(399, nil)), 4)...)
				if !s.until(time.Hour, func() bool { return len(s.missing()) == 0 && s.dead.Stats().Letters == 4 }) {
					s.fail("live", "%d good records are missing, and %d are set aside", len(s.missing()), len(s.letters()))
				}
				s.wantFewRefusals(0)
				return s.resultSince(began)
			})
		})
	}
}

func TestParkedRecordsKeepToALowQuota(t *testing.T) {
	for i, algorithm := range []string{tokenBucket, slidingWindow} {
		t.Run(algorithm, func(t *testing.T) {
			sampleOf(t, i, 2)
			checkResults(t, func(t *testing.T, seed uint64) simResult {
				e := &simEndpoint{latency: 30 * ms}
				s := startSim(t, seed, simConfig{shards: 1, concurrency: 8}, e)
				s.push(0, "small", slices.Repeat(slices.Concat(records(5, &sim500), records(1, nil)), 30)...)
				s.wait(time.Minute)
				before, began := len(s.requests()), time.Now()
				s.locked(func() {
					e.limiter = &simLimiter{algorithm: algorithm, limit: 10, window: time.Minute, status: 429}
					for _, r := range e.records {
						r.bad = nil
					}
				})
				if !s.until(3*time.Hour, func() bool { return len(s.missing()) == 0 }) { // rounds are up to an hour apart
					s.fail("live", "%d records are still parked", len(s.missing()))
				}
				s.wantFewRefusals(before)
				return s.resultSince(began)
			})
		})
	}
}

// wantFewRefusals checks that the limiter has refused at most half of the requests from that index on.
func (s *sim) wantFewRefusals(from int) {
	s.locked(func() {
		refused, all := s.e.limiter.refused, len(s.e.requests)-from
		s.t.Logf("%d of %d requests were refused", refused, all)
		if 2*refused > all {
			s.t.Error("want at most half")
		}
	})
}

func TestAnOutageDoesNotLowerAKnownQuota(t *testing.T) {
	checkResults(t, func(t *testing.T, seed uint64) simResult {
		e := &simEndpoint{latency: ms, server: &simServer{quota: 50, burst: 5, overQuota: &sim429, work: 30 * ms}}
		s := startSim(t, seed, simConfig{shards: 1, concurrency: 1024}, e)
		s.push(0, "small", records(2500, nil)...)
		s.wait(20 * time.Second)
		s.locked(func() { e.outage = &sim503 })
		s.wait(time.Minute)
		s.locked(func() { e.outage = nil })
		before, began := s.confirmed(), time.Now()
		s.wait(30 * time.Second)
		share := float64(s.confirmed()-before) / (50 * 30)
		if share < 0.7 {
			t.Errorf("%.2f of the quota, want 0.7", share)
		}
		result := resultOf(began, s)
		result.share = 100 * share
		return result
	})
}
