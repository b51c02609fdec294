package drain

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/delivery/threshold"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/sinks"
)

// farEndpoint is some way off, and works on a limited number of requests at once. The others wait.
type farEndpoint struct {
	distance, work, jitter time.Duration
	workers                chan struct{}

	mu             sync.Mutex
	random         *rand.Rand
	running, most  int
	bytes, largest int
	last           time.Time
}

func (e *farEndpoint) respond(ctx context.Context, b sinks.Batch) []sinks.Outcome {
	size := len(b.Records) * len(b.Records[0].Payload)
	e.mu.Lock()
	e.running, e.bytes = e.running+1, e.bytes+size
	e.most, e.largest = max(e.most, e.running), max(e.largest, e.bytes)
	way := e.distance + time.Duration(e.random.Float64()*float64(e.jitter))
	e.mu.Unlock()
	time.Sleep(way)
	e.workers <- struct{}{}
	time.Sleep(e.work)
	<-e.workers
	e.mu.Lock()
	defer e.mu.Unlock()
	e.running, e.bytes, e.last = e.running-1, e.bytes-size, time.Now()
	return acceptAll(ctx, b)
}

// deliverTo delivers a backlog to e, and returns how long that took in virtual time.
func deliverTo(t *testing.T, e *farEndpoint, capacity int, backlog []string, opts Options) (took time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		e.workers, e.random = make(chan struct{}, capacity), rand.New(rand.NewPCG(1, 2))
		b := newFixture(t)
		for some := range slices.Chunk(backlog, 10) {
			b.push(0, some...)
		}
		s, began := scripted(e.respond), time.Now()
		b.run(s, opts)
		time.Sleep(80 * time.Minute)
		b.close()
		if len(s.order) != len(backlog) {
			t.Fatalf("%d of %d records were delivered", len(s.order), len(backlog))
		}
		took = e.last.Sub(began)
	})
	return took
}

func TestRequestsInFlightFollowTheEndpoint(t *testing.T) {
	testtier.Measurement(t)
	testtier.Extended(t)
	t.Parallel()
	const ms = time.Millisecond
	backlog := slices.Repeat([]string{"a record"}, 1500)
	for _, tc := range []struct {
		distance, work, jitter time.Duration
		capacity               int
		best, most             int // the best setting, and the most requests that may be in flight
	}{
		{30 * ms, ms, 0, 1000, 64, 64},
		{200 * ms, ms, 0, 1000, 64, 64},
		{30 * ms, ms, 60 * ms, 1000, 64, 64},
		{30 * ms, 10 * ms, 0, 4, 16, 40},
		{0, 10 * ms, 0, 1, 4, 10},
		{0, 3000 * ms, 0, 1, 4, 6},
	} {
		t.Run(fmt.Sprintf("%+v", tc), func(t *testing.T) {
			endpoint := func() *farEndpoint { return &farEndpoint{distance: tc.distance, work: tc.work, jitter: tc.jitter} }
			e := endpoint()
			took := deliverTo(t, e, tc.capacity, backlog, Options{BatchRecords: 1})
			tuned := deliverTo(t, endpoint(), tc.capacity, backlog, Options{BatchRecords: 1, MaxInFlight: tc.best})
			ratio := float64(tuned) / float64(took)
			t.Logf("%.2f of the rate with max_in_flight = %d, up to %d in flight", ratio, tc.best, e.most)
			if ratio < 0.8 || e.most > tc.most {
				t.Errorf("want at least 0.8 of that rate, and up to %d in flight", tc.most)
			}
		})
	}
}

func TestLargeBatchesInFlightStayWithinTheMemoryBound(t *testing.T) {
	testtier.Measurement(t)
	testtier.Extended(t)
	t.Parallel()
	const size = 1 << 20
	e := &farEndpoint{distance: 200 * time.Millisecond}
	deliverTo(t, e, 1000, slices.Repeat([]string{string(make([]byte, size))}, 120), Options{BatchRecords: 1})
	if e.largest <= defaultInFlight*size || e.largest > threshold.WindowBytes.Default()+size {
		t.Errorf("%d bytes were in flight, want more than %d batches and at most %d", e.largest, defaultInFlight, threshold.WindowBytes.Default()+size)
	}
}
