package drain_test

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/weir-agent/weir/internal/base/turn"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

// simAnswer is one way for a request to fail.
type simAnswer struct {
	name string
	sinks.Outcome
	hangs bool // it takes the sink's timeout
}

func answers(v sinks.Verdict, status int) simAnswer {
	return simAnswer{name: strconv.Itoa(status), Outcome: sinks.Outcome{Verdict: v, Status: status}}
}

var (
	sim400, sim413 = answers(sinks.Reject, 400), answers(sinks.Split, 413)
	sim404, sim429 = answers(sinks.Hold, 404), answers(sinks.Retry, 429)
	sim500, sim503 = answers(sinks.Retry, 500), answers(sinks.Retry, 503)
	sim504         = answers(sinks.Retry, 504)
	simReset       = simAnswer{name: "reset", Outcome: sinks.Outcome{Verdict: sinks.Retry}}
	simHang        = simAnswer{name: "hang", Outcome: sinks.Outcome{Verdict: sinks.Retry, TimedOut: true}, hangs: true}
	simRefused     = simAnswer{name: "refused", Outcome: sinks.Outcome{Verdict: sinks.Retry, Unsent: true}}
	simLater       = simAnswer{name: "later", Outcome: sinks.Outcome{Verdict: sinks.Retry, Status: 429, RetryAfter: 2 * time.Second}}
	simNamed       = simAnswer{name: "named", Outcome: sinks.Outcome{Verdict: sinks.Reject, Status: 400, Isolated: true}}
)

// simRecord is what the endpoint knows of a record. Its payload begins with its index in
// simEndpoint.records.
type simRecord struct {
	id          record.ID
	shard       int
	bad         *simAnswer // nil for a good record
	pushed      time.Time
	accepted    int
	arrived     time.Time // when it was first accepted
	lastArrived time.Time
	inCall      bool
	touched     time.Time // when a request with it last ended; zero while one is in flight
	sent        int       // requests with it
	dropped     time.Time // when the operator dropped its letter
	vanished    bool      // it has expired or was discarded, and no crash has brought it back
	givenUp     bool      // it has vanished at some time
	excused     int       // duplicates that kills and canceled requests explain
}

// simRequest is a request that the endpoint answered.
type simRequest struct {
	at       time.Time
	records  []int
	accepted bool
}

// simEndpoint is a generated endpoint. It stores a request as a whole or not at all.
type simEndpoint struct {
	latency       time.Duration
	limit         int // records in a request; 0 is any
	overLimit     simAnswer
	rate          float64                   // requests a second; 0 is any
	slowness      time.Duration             // for each record whose payload ends in "big"
	tenants, run  int                       // see tenantOf; 0 is a sink without streams
	series        bool                      // tenant 0 sends metrics
	keyOf         func(n int) int           // nil unless the drain has an order key
	slowerBy      func(n int) time.Duration // for a request that begins with record n; may be nil
	skipsFailures bool                      // a batch sink does not obey sinks.Batch.KeepOrder

	mu        sync.Mutex
	random    *rand.Rand
	records   []*simRecord
	requests  []simRequest
	outage    *simAnswer
	refusal   *simAnswer // what tenant 0 gets
	server    *simServer
	limiter   *simLimiter // unlike that of a server, it also counts the requests for bad records
	keyQuota  *simKeyQuota
	flaky     float64    // chance of a failure
	flake     *simAnswer // that failure; nil is a 500
	tokens    float64
	filled    time.Time
	stopping  bool // weir is stopping, so it may cancel requests
	impatient int  // requests that weir canceled while their bytes flowed

	running           [2]int // requests in flight, by shard
	most, mostOfShard int
}

// simSink is one run's connection to the endpoint. It behaves as the HTTP sink does.
type simSink struct {
	e           *simEndpoint
	concurrency int           // of single records; 0 sends batches
	killed      chan struct{} // closed when the run's process is gone
	turns       turn.Scheduler
}

func (s *simSink) Close() error { return nil }

func (s *simSink) Abilities() sinks.Abilities {
	a := sinks.Abilities{
		OneByOne: s.concurrency > 0, InOrder: s.concurrency == 1, KeepsOrder: s.concurrency == 0 && !s.e.skipsFailures,
		MaxRequests: s.concurrency, RequestsPerBatch: s.concurrency, ReportsProgress: true,
		IgnoresBatchKey: s.concurrency > 0,
	}
	if s.e.tenants > 0 {
		a.Stream = func(r *record.Record) sinks.Stream {
			tenant := s.e.tenantOf(numberOf(r))
			return sinks.Stream{Key: strconv.Itoa(tenant), Ordered: s.e.isSeries(tenant)}
		}
	}
	return a
}

// tenantOf returns the tenant of record n. Tenant 0 has e.run records in a row, and then each other has one.
func (e *simEndpoint) tenantOf(n int) int {
	if e.tenants == 0 {
		return 0
	}
	return max(n%(e.run+e.tenants-1)-e.run+1, 0)
}

func (e *simEndpoint) isSeries(tenant int) bool { return e.series && tenant == 0 }

func (s *simSink) Deliver(ctx context.Context, b sinks.Batch) []sinks.Outcome {
	s.e.count(b.Shard, 1)
	defer s.e.count(b.Shard, -1)
	out := sinks.Same(len(b.Records), sinks.Outcome{Verdict: sinks.Retry, Unsent: true, Reason: "not sent"})
	if s.concurrency == 0 {
		copy(out, s.request(ctx, b, s.e.sentOf(b)))
		return out
	}
	s.e.mark(b.Records, true)
	defer s.e.mark(b.Records, false)
	for i := range out {
		out[i] = s.request(ctx, b, b.Records[i:i+1])[0]
		if out[i].Verdict != sinks.Delivered && !out[i].Isolated || b.Stopping() {
			break
		}
	}
	return out
}

// sentOf returns the records of a batch that go into its request. To keep the order, it ends at a record that the
// endpoint will name as bad.
func (e *simEndpoint) sentOf(b sinks.Batch) []record.Record {
	e.mu.Lock()
	defer e.mu.Unlock()
	for i := range b.Records {
		if bad := e.records[numberOf(&b.Records[i])].bad; b.KeepOrder && bad != nil && bad.Isolated {
			return b.Records[:i+1]
		}
	}
	return b.Records
}

// mark notes which records are in a call that has not returned. They are confirmed together.
func (e *simEndpoint) mark(records []record.Record, inCall bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for i := range records {
		r := e.records[numberOf(&records[i])]
		r.inCall = inCall
		r.touched = time.Now()
	}
}

func numberOf(r *record.Record) int {
	digits, _, _ := strings.Cut(string(r.Payload), " ")
	n, _ := strconv.Atoi(digits)
	return n
}

// count follows the requests in flight.
func (e *simEndpoint) count(shard, change int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.running[shard] += change
	e.mostOfShard = max(e.mostOfShard, e.running[shard])
	e.most = max(e.most, e.running[0]+e.running[1])
}

// request sends one request. The endpoint answers as things stand when it has arrived.
func (s *simSink) request(ctx context.Context, call sinks.Batch, records []record.Record) []sinks.Outcome {
	e, lost := s.e, sinks.Same(len(records), sinks.Outcome{Verdict: sinks.Retry, Reason: "canceled"})
	turn := s.turns.Join()
	wait := func(d time.Duration) bool {
		defer turn.Wait()
		t := time.NewTimer(d)
		defer t.Stop()
		select {
		case <-t.C:
			return true
		case <-ctx.Done():
		case <-s.killed:
		}
		return false
	}
	numbers := make([]int, len(records))
	for i, r := range records {
		digits, rest, _ := strings.Cut(string(r.Payload), " ")
		numbers[i], _ = strconv.Atoi(digits)
		for left := e.slowness; rest == "big" && left > 0; left -= 10 * time.Second {
			if call.Progress(); !wait(10 * time.Second) {
				e.mu.Lock()
				defer e.mu.Unlock()
				if !e.stopping {
					e.impatient++
				}
				return lost
			}
		}
	}
	if !wait(e.latency/2 + e.tieBreak(numbers[0], call.Attempt)) {
		return lost
	}
	e.mu.Lock()
	select {
	case <-s.killed:
		e.mu.Unlock()
		return lost
	default:
	}
	out, took := e.answerLocked(numbers)
	e.mu.Unlock()
	answered := wait(took)
	e.mu.Lock()
	defer e.mu.Unlock()
	for i, n := range numbers {
		if e.records[n].touched = time.Now(); !answered && out[i].Verdict == sinks.Delivered {
			e.records[n].excused++
		}
	}
	if !answered {
		return lost
	}
	call.Progress()
	return out
}

// tieBreak returns a tiny delay for a request. Requests that arrived at the same instant would draw their random
// numbers in the order of Go's scheduler, and a seed would not give the same history twice.
func (e *simEndpoint) tieBreak(firstRecord, attempt int) time.Duration {
	if e.server == nil {
		return 0
	}
	return time.Duration(rand.NewPCG(uint64(firstRecord), uint64(attempt)).Uint64() % uint64(100*time.Microsecond))
}

func (e *simEndpoint) answerLocked(numbers []int) (out []sinks.Outcome, took time.Duration) {
	now := time.Now()
	e.tokens, e.filled = min(e.tokens+e.rate*now.Sub(e.filled).Seconds(), e.rate), now
	failure := e.outage
	if failure == nil && e.limiter != nil {
		failure = e.limiter.answer(now)
	}
	if failure == nil && e.keyQuota != nil {
		failure = e.keyQuota.answer(numbers, e.keyOf, now)
	}
	switch {
	case failure != nil:
	case e.refusal != nil && e.tenantOf(numbers[0]) == 0:
		failure = e.refusal
	case e.rate > 0 && e.tokens < 1:
		failure = &sim429
	case e.random.Float64() < e.flaky:
		failure = cmp.Or(e.flake, &sim500)
	case e.limit > 0 && len(numbers) > e.limit:
		failure = &e.overLimit
	default:
		e.tokens--
		for _, n := range numbers {
			if bad := e.records[n].bad; bad != nil && !bad.Isolated && failure == nil {
				failure = bad
			}
		}
	}
	if failure == nil && e.server != nil {
		took, failure = e.server.serve(e.random, len(numbers), e.latency)
	}
	e.requests = append(e.requests, simRequest{now, numbers, failure == nil})
	for _, n := range numbers {
		r, a := e.records[n], failure
		if a == nil {
			a = r.bad
		}
		if r.sent++; a != nil {
			o := a.Outcome
			o.Reason = fmt.Sprint("answer ", a.name)
			out = append(out, o)
			continue
		}
		r.lastArrived = now
		if r.accepted++; r.accepted == 1 {
			r.arrived = now
		}
		r.touched, out = time.Time{}, append(out, sinks.Outcome{Verdict: sinks.Delivered})
	}
	if failure != nil && failure.hangs {
		return out, 30 * time.Second
	}
	if e.slowerBy != nil {
		took += e.slowerBy(numbers[0])
	}
	return out, took + e.latency/2
}
