package drain_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/sinks/httpsink"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// sweepEndpoint responds to the first requests with status, and to later ones with 200.
type sweepEndpoint struct {
	status   int
	times    atomic.Int64 // how many requests get the status
	requests atomic.Int64
	mu       sync.Mutex
	got      map[string]bool // payloads of requests that got 2xx
}

func (e *sweepEndpoint) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}
	status := http.StatusOK
	if e.requests.Add(1) <= e.times.Load() {
		status = e.status
	}
	if status/100 == 2 {
		e.mu.Lock()
		for line := range strings.Lines(string(body)) {
			e.got[strings.TrimSuffix(line, "\n")] = true
		}
		e.mu.Unlock()
	}
	w.WriteHeader(status)
}

// sweepRecords is the number of records pushed in each run.
const sweepRecords = 4

// always is more requests than any run makes before the endpoint recovers.
const always = 1 << 40

// TestStatusSweep has the endpoint return each status from 200 to 599, both once and persistently.
// It checks that no record is lost and logs how each status was handled.
func TestStatusSweep(t *testing.T) {
	testtier.Full(t)
	t.Parallel()
	type row struct{ outcome, sweep string }
	table := map[row][]int{}
	requests := map[row]int64{}
	var order []row
	for _, sweep := range []string{"once", "forever"} {
		for status := 200; status < 600; status++ {
			outcome, n := sweepOne(t, status, sweep == "forever")
			r := row{outcome, sweep}
			if len(table[r]) == 0 {
				order = append(order, r)
			}
			table[r] = append(table[r], status)
			requests[r] = max(requests[r], n)
		}
	}
	for _, r := range order {
		t.Logf("%-8s %-38s at most %2d requests, 0 lost: %s", r.sweep, r.outcome, requests[r], ranges(table[r]))
	}
}

// sweepOne runs one case and returns its outcome and the number of requests.
func sweepOne(t *testing.T, status int, forever bool) (string, int64) {
	t.Helper()
	e := &sweepEndpoint{status: status, got: map[string]bool{}}
	e.times.Store(1)
	if forever {
		e.times.Store(always)
	}
	server := httptest.NewServer(e)
	defer server.Close()
	log, err := wab.Open("", wab.Options{FS: vfstest.NewDisk(), SegmentBytes: 64 << 10, MinFreeBytes: -1})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	dead, err := deadletter.Open(vfstest.NewDisk(), deadletter.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer dead.Close()
	sink, err := httpsink.New(httpsink.Options{URL: server.URL, Format: httpsink.FormatNDJSON})
	if err != nil {
		t.Fatal(err)
	}
	defer sink.Close()
	var states sync.Map
	d, err := drain.New(log.Shards(), sink, dead, drain.Options{
		Linger: -1, BackoffMin: time.Microsecond, BackoffMax: time.Microsecond, HoldInterval: time.Microsecond,
		Observer: drain.Observer{Changed: func(_ int, to drain.State, _ string) { states.Store(to, true) }},
	})
	if err != nil {
		t.Fatal(err)
	}
	var payloads [][]byte
	for i := range sweepRecords {
		payloads = append(payloads, fmt.Appendf(nil, "record %d", i))
	}
	ticket, err := log.Shards()[0].Append(record.Durable, payloads...)
	if err == nil {
		err = ticket.Wait()
	}
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	ran := make(chan error, 1)
	go func() { ran <- d.Run(ctx) }()
	e.awaitVerdict(t, log.Shards()[0], dead, func() {
		if status == http.StatusMultiStatus && d.Stats().Shards[0].State == drain.Held { // Only an operator ends this.
			if err := sink.Reload(); err != nil {
				t.Fatal(err)
			}
		}
	})
	cancel()
	if err := <-ran; err != nil {
		t.Fatal(err)
	}
	letters := 0
	for l, err := range dead.List() {
		if err != nil {
			t.Fatal(err)
		}
		if !e.got[string(l.Payload)] { // the drain may have stopped before it removed a redelivered letter
			letters++
		}
	}
	if len(e.got)+letters != sweepRecords {
		t.Errorf("status %d: %d records delivered and %d dead letters, want %d in all", status, len(e.got), letters,
			sweepRecords)
	}
	outcome := "delivered"
	if _, held := states.Load(drain.Held); held {
		outcome = "held, then delivered"
	} else if letters > 0 {
		outcome = fmt.Sprintf("%d of %d dead letters", letters, sweepRecords)
	} else if e.requests.Load() > 1 {
		outcome = "retried, then delivered"
	}
	return outcome, e.requests.Load()
}

// awaitVerdict waits until every record is delivered or dead-lettered. It lets the endpoint recover
// once enough requests show that the status is being retried. It calls operate at each look.
func (e *sweepEndpoint) awaitVerdict(t *testing.T, s *wab.Shard, dead *deadletter.Store, operate func()) {
	t.Helper()
	const seen = 12 // more requests than bisection needs
	healthy := false
	poll := time.NewTicker(pollInterval)
	defer poll.Stop()
	deadline := time.Now().Add(2 * waitTimeout)
	for ; ; <-poll.C {
		left := s.Stats().BacklogRecords
		if left == 0 {
			return
		}
		operate()
		if !healthy && e.requests.Load() >= seen && dead.Stats().Letters == 0 {
			healthy = true
			e.times.Store(0)
		}
		if time.Now().After(deadline) {
			t.Fatalf("%d records neither delivered nor dead-lettered after %v", left, 2*waitTimeout)
		}
	}
}

// ranges formats sorted numbers as ranges.
func ranges(n []int) string {
	var out []string
	for i := 0; i < len(n); {
		j := i
		for j+1 < len(n) && n[j+1] == n[j]+1 {
			j++
		}
		if i == j {
			out = append(out, fmt.Sprint(n[i]))
		} else {
			out = append(out, fmt.Sprintf("%d-%d", n[i], n[j]))
		}
		i = j + 1
	}
	return strings.Join(out, " ")
}
