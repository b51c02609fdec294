package wabstore_test

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/weida/broker"
)

// Consumers meet bad messages and an outage, leave and come back, and one may hang. Every good message is
// processed in about the time that the work takes, and only the bad ones become dead letters.
func TestHistoriesOfFailingConsumers(t *testing.T) {
	for i := range uint64(cmp.Or(*histories, testtier.Size(6, 40))) {
		seed := *firstSeed + i
		t.Run(fmt.Sprint(seed), func(t *testing.T) { synctest.Test(t, func(t *testing.T) { runBadDay(t, seed) }) })
	}
}

const workTime = 50 * time.Millisecond

// badDay is a history whose consumers run concurrently.
type badDay struct {
	*history
	bad    map[int]bool
	backAt time.Time // until then, all work fails

	mu       sync.Mutex
	failedAt map[int][]time.Time
	order    []int // of the deliveries
	lastGood time.Time
}

func runBadDay(t *testing.T, seed uint64) {
	h := &badDay{history: newHistory(t, seed), bad: map[int]bool{}, failedAt: map[int][]time.Time{}}
	strict, hung := seed%3 == 0, seed%3 == 1
	workers := 1 + h.rng.IntN(3)
	h.limit = 64 << 20
	h.config.RetryDelay = 2 * time.Second
	h.config.SettleTimeout = time.Second
	if strict {
		h.config.MaxUnsettled = 1
		workers = 1
	}
	h.start()
	defer func() { h.stop() }()
	badShare := h.rng.IntN(6)
	for id := range 20 + h.rng.IntN(150) {
		h.sent = append(h.sent, &fate{topic: "a", size: h.rng.IntN(2000)})
		h.must(h.send(id))
		if h.rng.IntN(10) < badShare {
			h.bad[id] = true
		}
	}
	began := time.Now()
	h.backAt = began.Add(time.Duration(h.rng.IntN(4)) * time.Second)
	if hung {
		defer h.subscribe(0, "", 64).Close()
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Hour)
	defer cancel()
	var running sync.WaitGroup
	for range workers {
		prefetch, stay := 1+h.rng.IntN(64), 10+h.rng.IntN(200)
		if prefetch == 1 && workers == 1 && !hung { // such a consumer is promised the order too
			strict = true
		}
		running.Go(func() {
			for h.work(ctx, prefetch, stay) {
			}
		})
	}
	running.Wait()
	for id, f := range h.sent {
		if f.processed == h.bad[id] {
			t.Fatalf("message %d is bad: %t; %+v", id, h.bad[id], f)
		}
	}
	if left, dead := len(h.peek(0)), len(h.peek(1)); left != 0 || dead != len(h.bad) {
		t.Errorf("%d messages are left and %d dead, want 0 and %d", left, dead, len(h.bad))
	}
	if strict && !slices.IsSorted(h.order) {
		t.Errorf("the order is %v", h.order)
	}
	allowed := 10*time.Second + time.Duration(len(h.sent)+2*len(h.bad))*workTime
	if took := h.lastGood.Sub(began); !strict && took > allowed {
		t.Errorf("the good messages took %v, want at most %v", took, allowed)
	}
}

// work subscribes, handles stay messages and leaves. It returns false once no more come.
func (h *badDay) work(ctx context.Context, prefetch, stay int) bool {
	s := h.subscribe(0, "", prefetch)
	defer time.Sleep(time.Millisecond) // fake time, in which the queue sees it leave
	defer s.Close()
	for done := range stay {
		idle, cancel := context.WithTimeout(ctx, 20*time.Second)
		in, err := s.Recv(idle)
		cancel()
		if err != nil {
			return false
		}
		payload, err := in.Collect(1 << 20)
		h.must(err)
		record, _ := in.Meta().Extension(broker.RecordIDExtension)
		time.Sleep(workTime) // fake time
		if h.succeeds(h.identify([]byte(record), "a", payload)) {
			in.Settle(len(payload))
		} else {
			in.Reporter().Finish()
		}
		h.must(s.Grant("", uint64(prefetch+done+1)))
	}
	return true
}

// succeeds decides the outcome of a delivery, and checks that it has not come too early.
func (h *badDay) succeeds(id int) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.order = append(h.order, id)
	if n := len(h.failedAt[id]); n > 0 && time.Since(h.failedAt[id][n-1]) < h.config.RetryDelay<<(n-1) {
		h.Errorf("message %d is back %v after failure %d", id, time.Since(h.failedAt[id][n-1]), n)
	}
	if h.bad[id] || time.Now().Before(h.backAt) {
		h.failedAt[id] = append(h.failedAt[id], time.Now())
		return false
	}
	if h.sent[id].processed {
		h.Errorf("message %d is processed twice", id)
	}
	h.sent[id].processed = true
	h.lastGood = time.Now()
	return true
}

func TestAgeOfTheOldestMessageSurvivesRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHistory(t, 1)
		h.limit = 64 << 20
		h.start()
		defer func() { h.stop() }()
		var sentAt []time.Time
		for range 1200 { // more than the store keeps times for
			sentAt = append(sentAt, time.Now())
			h.must(h.sendNew("a"))
			time.Sleep(time.Second) // fake time
		}
		wantAgeOf := func(id int) {
			t.Helper()
			st, _ := h.b.Stats("/q")
			if want := time.Since(sentAt[id]); (st.OldestAge - want).Abs() > 3*time.Second {
				t.Errorf("the age is %v, want %v", st.OldestAge, want)
			}
		}
		wantAgeOf(0)
		h.crashAs(true)
		wantAgeOf(0)
		h.consume(0, "", 101, 0)
		h.restart(func(d *vfstest.Disk) *vfstest.Disk { return d })
		wantAgeOf(101)
	})
}
