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

	"github.com/weir-agent/weir/internal/flow"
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
	simReset       = simAnswer{name: "reset", Outcome: sinks.Outcome{Verdict: sinks.Retry}}
	simHang        = simAnswer{name: "hang", Outcome: sinks.Outcome{Verdict: sinks.Retry}, hangs: true}
	simRefused     = simAnswer{name: "refused", Outcome: sinks.Outcome{Verdict: sinks.Retry, Unsent: true}}
	simLater       = simAnswer{name: "later", Outcome: sinks.Outcome{Verdict: sinks.Retry, Status: 429, RetryAfter: 2 * time.Second}}
	simNamed       = simAnswer{name: "named", Outcome: sinks.Outcome{Verdict: sinks.Reject, Status: 400, Isolated: true}}
)

// simRecord is what the endpoint knows of a record. Its payload begins with its index in
// simEndpoint.records.
type simRecord struct {
	id       record.ID
	shard    int
	bad      *simAnswer // nil for a good record
	pushed   time.Time
	accepted int
	arrived  time.Time // when it was first accepted
	touched  time.Time // when a request with it last ended; zero while one is in flight
	sent     int       // requests with it
	excused  int       // duplicates that kills and canceled requests explain
}

// simRequest is a request that the endpoint answered.
type simRequest struct {
	at       time.Time
	records  []int
	accepted bool
}

// simEndpoint is a generated endpoint. It stores a request as a whole or not at all.
type simEndpoint struct {
	latency   time.Duration
	limit     int // records in a request; 0 is any
	overLimit simAnswer
	rate      float64       // requests a second; 0 is any
	slowness  time.Duration // for each record whose payload ends in "big"

	mu        sync.Mutex
	random    *rand.Rand
	records   []*simRecord
	requests  []simRequest
	outage    *simAnswer
	flaky     float64    // chance of a failure
	flake     *simAnswer // that failure; nil is a 500
	tokens    float64
	filled    time.Time
	stopping  bool // weir is stopping, so it may cancel requests
	impatient int  // requests that weir canceled while their bytes flowed
}

// simSink is one run's connection to the endpoint. It behaves as the HTTP sink does.
type simSink struct {
	e           *simEndpoint
	concurrency int           // of single records; 0 sends batches
	killed      chan struct{} // closed when the run's process is gone
}

func (s *simSink) Close() error     { return nil }
func (s *simSink) OneByOne() bool   { return s.concurrency > 0 }
func (s *simSink) InOrder() bool    { return s.concurrency == 1 }
func (s *simSink) KeepsOrder() bool { return s.concurrency == 0 }

func (s *simSink) Deliver(ctx context.Context, b sinks.Batch) []sinks.Outcome {
	ctx, call := flow.Take(ctx, s)
	if s.concurrency == 0 {
		return s.request(ctx, call, b.Records)
	}
	out := sinks.Same(len(b.Records), sinks.Outcome{Verdict: sinks.Retry, Unsent: true, Reason: "not sent"})
	for from, failed := 0, false; from < len(out) && !failed && !call.Stopping(); from += s.concurrency {
		round := out[from:min(from+s.concurrency, len(out))]
		var wg sync.WaitGroup
		for i := range round {
			wg.Go(func() {
				if round[i] = s.request(ctx, call, b.Records[from+i:from+i+1])[0]; round[i].Verdict == sinks.Delivered {
					call.Delivered(from + i)
				}
			})
		}
		wg.Wait()
		for _, o := range round {
			failed = failed || o.Verdict != sinks.Delivered
		}
	}
	return out
}

// request sends one request. The endpoint answers as things stand when it has arrived.
func (s *simSink) request(ctx context.Context, call *flow.Call, records []record.Record) []sinks.Outcome {
	e, lost := s.e, sinks.Same(len(records), sinks.Outcome{Verdict: sinks.Retry, Reason: "canceled"})
	wait := func(d time.Duration) bool {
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
	if !wait(e.latency / 2) {
		return lost
	}
	e.mu.Lock()
	select {
	case <-s.killed:
		e.mu.Unlock()
		return lost
	default:
	}
	out, hangs := e.answerLocked(numbers)
	e.mu.Unlock()
	took := e.latency / 2
	if hangs {
		took = 30 * time.Second
	}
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

func (e *simEndpoint) answerLocked(numbers []int) (out []sinks.Outcome, hangs bool) {
	now := time.Now()
	e.tokens, e.filled = min(e.tokens+e.rate*now.Sub(e.filled).Seconds(), e.rate), now
	failure := e.outage
	switch {
	case failure != nil:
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
		if r.accepted++; r.accepted == 1 {
			r.arrived = now
		}
		r.touched, out = time.Time{}, append(out, sinks.Outcome{Verdict: sinks.Delivered})
	}
	return out, failure != nil && failure.hangs
}
