package drain_test

import (
	"cmp"
	"crypto/sha256"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/internal/test/turntest"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

// tracesFile has the hash of each history's trace. A change that is meant to keep the drain's behaviour leaves it alone.
const tracesFile = "testdata/traces.tsv"

var (
	recordTraces = flag.Bool("record-traces", false, "rewrite "+tracesFile)
	printTraces  = flag.Bool("print-traces", false, "print each trace, to compare two commits")
)

type tracedHistory struct {
	name string
	run  func(*testing.T) *sim
}

func tracedHistories() (all []tracedHistory) {
	add := func(kind string, seeds uint64, run func(*testing.T, uint64) *sim) {
		for seed := uint64(1); seed <= seeds; seed++ {
			all = append(all, tracedHistory{fmt.Sprint(kind, "-", seed), func(t *testing.T) *sim { return run(t, seed) }})
		}
	}
	checked := func(keyed bool) func(*testing.T, uint64) *sim {
		return func(t *testing.T, seed uint64) *sim {
			h := newHistory(t, seed, keyed)
			h.run()
			return h.sim
		}
	}
	add("plain", 100, checked(false))
	add("keyed", tracedKeySeeds, checked(true))
	add("operated", 40, runOperated)
	add("fresh", 20, runFresh)
	return all
}

// TestTraces compares every request, its virtual time, and the statistics after every wait with the recorded ones.
func TestTraces(t *testing.T) {
	testtier.Measurement(t)
	t.Parallel()
	text, err := os.ReadFile(tracesFile)
	if err != nil {
		t.Fatal(err)
	}
	recorded := slices.Collect(strings.Lines(string(text)))
	histories := tracedHistories()
	var rows []string
	for i, h := range histories {
		if i%testtier.Size(10, 1) != 0 {
			continue
		}
		t.Run(h.name, func(t *testing.T) {
			row := h.row(t)
			rows = append(rows, row)
			switch {
			case *recordTraces, runtime.GOARCH != "amd64": // other processors round floating-point numbers differently
				if again := h.row(t); again != row {
					t.Errorf("one seed gave two traces:\n%s%s", row, again)
				}
			case !slices.Contains(recorded, row):
				t.Errorf("%s lacks %q. Compare two commits with -print-traces. If the drain is meant to behave "+
					"differently, pass -record-traces", tracesFile, row)
			}
		})
	}
	if !*recordTraces {
		return
	}
	if t.Failed() || len(rows) < len(histories) {
		t.Fatal("nothing is recorded unless every history runs and passes")
	}
	if err := os.WriteFile(tracesFile, []byte("history\trequests\thash\n"+strings.Join(rows, "")), 0o666); err != nil {
		t.Fatal(err)
	}
}

// row runs the history, and returns its row of tracesFile.
func (h tracedHistory) row(t *testing.T) string {
	var s *sim
	deterministically(t, func(t *testing.T) { s = h.run(t) })
	trace := s.trace()
	if *printTraces {
		fmt.Printf("%s\n%s", h.name, trace)
	}
	return fmt.Sprintf("%s\t%d\t%.8x\n", h.name, len(s.requests()), sha256.Sum256([]byte(trace)))
}

// TestASeedReplaysExactly runs each history of TestSimulation and TestSimulationWithKeys twice, in a drawn order.
func TestASeedReplaysExactly(t *testing.T) {
	t.Parallel()
	if turntest.Order() == turntest.GoChooses {
		t.Skip("Go chooses the order of goroutines")
	}
	seeds := uint64(cmp.Or(*histories, testtier.Size(2, 100)))
	for seed := *firstSeed; seed < *firstSeed+seeds; seed++ {
		for _, keyed := range []bool{false, true} {
			t.Run(fmt.Sprintf("seed=%d,keyed=%t", seed, keyed), func(t *testing.T) {
				var traces [2]string
				for i := range traces {
					inOrdersOf(t, seed, 1, func(t *testing.T) {
						h := newHistory(t, seed, keyed)
						h.run()
						traces[i] = h.trace()
					})
				}
				turntest.WantSameTrace(t, traces[0], traces[1])
			})
		}
	}
}

// trace has a line for each request, and for the statistics of each worker after each wait.
func (s *sim) trace() string {
	var trace strings.Builder
	for _, q := range s.requests() {
		fmt.Fprintln(&trace, clock(q.at), q.records, q.accepted)
	}
	for _, st := range s.snapshots {
		for _, w := range append(st.Shards, st.Requeued) {
			fmt.Fprintln(&trace, w.Shard, w.State, w.Trouble, w.OtherStreamsWork, w.Deferred, w.Blocking.Index,
				w.RequestRecords, w.InFlight, w.InFlightRecords, clock(w.Oldest), clock(w.NextAttempt), w.FinishedEarlier,
				w.Delivered, w.Retried, w.DeadLettered, w.Parked, w.Final, w.Expired, w.Discarded, w.Skipped, w.Batches,
				w.Attempts, w.Failures, w.Latency.Sum)
			if w.Fresh.Active {
				fmt.Fprintln(&trace, "fresh", clock(w.Fresh.Oldest))
			}
		}
	}
	return trace.String()
}

func clock(at time.Time) string { return at.UTC().Format("2 15:04:05.000000000") }

// runFresh sends new records ahead of a backlog, while the capacity changes and weir restarts.
func runFresh(t *testing.T, seed uint64) *sim {
	r := rand.New(rand.NewPCG(seed, 11))
	var hubAsksForOrder atomic.Bool
	bottleneck := bottlenecks()[pick(r, slices.Sorted(maps.Keys(bottlenecks()))...)]
	s := afterOutage(t, 10*capacity, bottleneck, func(c *simConfig, e *simEndpoint) {
		c.routed = r.IntN(3) == 0
		c.wrap = func(s *simSink) sinks.Sink { return askingHubSink{s, &hubAsksForOrder} }
		if r.IntN(3) == 0 {
			e.tenants, e.run, e.series = 2, 1, true
		}
	})
	for range 4 {
		s.trickle(pick(r, capacity/3, 2*capacity), 2*time.Second)
		switch r.IntN(5) {
		case 0:
			s.kill(nil)
		case 1:
			s.restartCleanly()
		case 2:
			s.push(0, "small", pick(r, &sim400, &sim500))
		case 3:
			hubAsksForOrder.Store(!hubAsksForOrder.Load())
		}
	}
	if !slices.ContainsFunc(s.snapshots, func(st drain.Stats) bool { return st.Shards[0].Fresh.Active }) {
		t.Error("no new record went first")
	}
	return s
}

// hubSink gives the records three senders.
type hubSink struct{ *simSink }

func (s hubSink) Abilities() sinks.Abilities {
	a := s.simSink.Abilities()
	a.Sender = func(r *record.Record) string { return fmt.Sprint(numberOf(r) % 3) }
	return a
}

// runOperated draws what a history leaves out, because its properties would not hold: expiry, rate limits, a hub's
// senders, and the operator's commands.
func runOperated(t *testing.T, seed uint64) *sim {
	r := rand.New(rand.NewPCG(seed, 6))
	c := simConfig{concurrency: pick(r, 0, 0, 8), shards: 1, storeBytes: pick[int64](r, 0, 0, 8<<10)}
	c.opts = drain.Options{
		BatchRecords: pick(r, 2, 20), MaxAge: pick(r, 0, 40*time.Second), RequestRateLimit: pick(r, 0.0, 0, 20),
	}
	e := &simEndpoint{latency: 30 * ms, tenants: 2, run: pick(r, 3, 200), series: r.IntN(2) == 0}
	if r.IntN(2) == 0 {
		c.wrap = func(s *simSink) sinks.Sink { return hubSink{s} }
	} else {
		drawKeys(seed, &c, e)
	}
	s := startSim(t, seed, c, e)
	for range 6 {
		s.locked(func() { e.refusal = pick(r, nil, nil, &sim404, &sim429) })
		bad := records(r.IntN(8), pick(r, &sim400, &sim500))
		s.push(0, "small", append(bad, records(pick(r, 5, 30, 220), nil)...)...)
		s.wait(pick(r, 100*ms, 5*time.Second, 35*time.Second))
		switch r.IntN(6) {
		case 0:
			s.drain.RetryNow()
		case 1:
			s.drain.Pause()
			s.wait(10 * time.Second)
			s.drain.Resume()
		case 2:
			_, err := s.drain.Discard(t.Context(), 0)
			s.must(err)
		}
		s.wait(time.Second)
	}
	return s
}
