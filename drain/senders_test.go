package drain

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

const fleetAnswer = 50 * time.Millisecond

// fleetSink takes payloads like "SENDER NUMBER". Every failEvery-th call fails, unless that is 0.
type fleetSink struct {
	sinks.Discard
	able      sinks.Abilities
	failEvery int

	mu    sync.Mutex
	calls int
	got   map[string][]string
	last  time.Time
}

func senderIn(r *record.Record) string { return strings.Fields(string(r.Payload))[0] }

func (s *fleetSink) Abilities() sinks.Abilities { return s.able }

func (s *fleetSink) Deliver(ctx context.Context, b sinks.Batch) []sinks.Outcome {
	time.Sleep(fleetAnswer)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.calls++
	if s.failEvery > 0 && s.calls%s.failEvery == 0 {
		return sinks.Same(len(b.Records), sinks.Outcome{Verdict: sinks.Retry, Status: 500, Reason: "by chance"})
	}
	for _, r := range b.Records {
		s.got[senderIn(&r)] = append(s.got[senderIn(&r)], string(r.Payload))
	}
	s.last = time.Now()
	return s.Discard.Deliver(ctx, b)
}

func TestSendersAreDeliveredConcurrentlyAndEachInOrder(t *testing.T) {
	t.Parallel()
	const batch, senderGroups = 100, 64
	lines := sinks.Abilities{Sender: senderIn, Stream: func(*record.Record) sinks.Stream { return sinks.Stream{Ordered: true} }}
	requests := sinks.Abilities{
		Sender: senderIn, Stream: func(*record.Record) sinks.Stream { return sinks.Stream{} },
		InOrder: true, OneByOne: true, MaxRequests: 1, RequestsPerBatch: 1,
	}
	for name, c := range map[string]struct {
		able                          sinks.Abilities
		senders, each, run, failEvery int
		rounds                        int // of calls that it may take
	}{
		"lines":                  {lines, 8, 3000, 30, 0, 3000 / batch * 10 / 8},
		"lines with failures":    {lines, 8, 900, 30, 7, 1000},
		"requests":               {requests, 8, 200, batch, 0, 200 * 10 / 8},
		"requests with failures": {requests, 8, 50, 5, 7, 1000},
		"a thousand senders":     {requests, 1000, 3, 1, 0, 2 * 3000 / senderGroups},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b, want := newFixture(t), map[string][]string{}
				for first := 0; first < c.each; first += c.run {
					var payloads []string
					for sender := range c.senders {
						for n := range c.run {
							payloads = append(payloads, fmt.Sprint(sender, " ", first+n))
						}
						want[fmt.Sprint(sender)] = append(want[fmt.Sprint(sender)], payloads[len(payloads)-c.run:]...)
					}
					b.push(0, payloads...)
				}
				s, began := &fleetSink{able: c.able, failEvery: c.failEvery, got: map[string][]string{}}, time.Now()
				b.run(s, Options{BatchRecords: batch})
				time.Sleep(time.Minute)
				b.close()
				for sender := range want {
					if !slices.Equal(s.got[sender], want[sender]) {
						t.Fatalf("sender %s: got %v", sender, s.got[sender])
					}
				}
				rounds := int(s.last.Sub(began) / fleetAnswer)
				t.Logf("%d rounds, %d calls", rounds, s.calls)
				if rounds > c.rounds {
					t.Errorf("want at most %d rounds", c.rounds)
				}
			})
		})
	}
}
