package weidasink

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/internal/test/simnet"
)

func urlsOf(hubs []*hub) (urls []string) {
	for _, h := range hubs {
		urls = append(urls, h.url)
	}
	return urls
}

// awaitStored waits until the hubs have that many records together.
func (s *simulation) awaitStored(records int, hubs ...*hub) {
	for began := time.Now(); time.Since(began) < time.Hour; time.Sleep(10 * time.Millisecond) {
		left := records
		for _, h := range hubs {
			left -= int(h.stored.Load())
		}
		if left <= 0 {
			return
		}
	}
	s.Fatal("the records have not arrived")
}

func TestOnlyUnorderedRecordsUseEveryHub(t *testing.T) {
	for name, c := range map[string]struct {
		drain   drain.Options
		hubAsks bool
		spreads bool
		want    int
	}{
		"no order":        {want: 3},
		"order_key":       {drain: drain.Options{OrderKey: "{.key|all}"}, want: 1},
		"never_overtake":  {drain: drain.Options{NeverOvertake: true}, want: 1},
		"one in flight":   {drain: drain.Options{MaxInFlight: 1}, want: 1},
		"the hubs ask it": {hubAsks: true, want: 1},

		"spread_ordered":                   {drain: drain.Options{OrderKey: "{.key|all}"}, spreads: true, want: 3},
		"spread_ordered, and the hubs ask": {hubAsks: true, spreads: true, want: 3},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(s *simulation) {
				hubs := []*hub{s.hub(), s.hub(), s.hub()}
				for _, h := range hubs {
					h.needsOrder.Store(c.hubAsks)
				}
				s.drain = c.drain
				s.spreads = c.spreads
				s.drain.BatchRecords = 50
				s.awaitStored(len(s.edge(strings.Join(urlsOf(hubs), ","), 60_000, []int{100})), hubs...)
				used := slices.DeleteFunc(hubs, func(h *hub) bool { return h.stored.Load() == 0 })
				if len(used) != c.want {
					s.Errorf("%d hubs got records, want %d", len(used), c.want)
				}
			})
		})
	}
}

func TestHomesSpreadEvenlyAndFewMove(t *testing.T) {
	for name, format := range map[string]string{
		"own keys":     "weida://sha256:%064[1]d@hub-%[1]d:7443/records",
		"a shared key": "weida://sha256:" + strings.Repeat("a", 64) + "@hub-%d:7443/records",
	} {
		const edges = 300
		a, b, c, added := fmt.Sprintf(format, 1), fmt.Sprintf(format, 2), fmt.Sprintf(format, 3), fmt.Sprintf(format, 4)
		homes := map[string]int{}
		for i := range edges {
			homeAmong := func(urls ...string) string {
				return newReceivers(urls, fmt.Sprintf("sha256:%064x", i), nil).home.current.url
			}
			home := homeAmong(a, b, c)
			homes[home]++
			if next := homeAmong(c, added, b, a); next != home && next != added {
				t.Errorf("%s: a new hub has moved edge %d between the others", name, i)
			}
			if homeAmong(strings.Replace(added, "weida", "web", 1), a, b, c) != home {
				t.Errorf("%s: a fallback has moved edge %d", name, i)
			}
		}
		counts := []int{homes[a], homes[b], homes[c]}
		t.Logf("%s: %v", name, counts)
		if slices.Min(counts) < edges*25/100 || slices.Max(counts) > edges*42/100 {
			t.Error("want 25 to 42% at each hub")
		}
	}
}

// orderedEdge is a sink with two hubs.
type orderedEdge struct {
	s           *simulation
	sink        *Sink
	home, other *hub
	last        *hub // stored the last record
	switches    int
}

func (s *simulation) orderedEdge() *orderedEdge {
	e := &orderedEdge{s: s, home: s.hub(), other: s.hub()}
	e.sink = s.sink(e.home.url, e.other.url)
	if e.sink.receivers.home.current.url != e.home.url {
		e.home, e.other = e.other, e.home
	}
	e.last = e.home
	return e
}

// send makes about one attempt a second for d.
func (e *orderedEdge) send(d time.Duration) {
	for began := time.Now(); time.Since(began) < d; time.Sleep(time.Second) {
		before := e.other.stored.Load()
		if !allDelivered(e.sink.Deliver(e.s.Context(), ordered("a"))) {
			continue
		}
		used := e.home
		if e.other.stored.Load() > before {
			used = e.other
		}
		if used != e.last {
			e.switches++
		}
		e.last = used
	}
}

func (e *orderedEdge) wantSwitches(n int) {
	e.s.Helper()
	if e.switches != n {
		e.s.Errorf("%d switches, want %d: %+v", e.switches, n, e.sink.receivers.describe())
	}
}

func TestAnEdgeLeavesAFaultyHomeOnce(t *testing.T) {
	for fault, within := range map[string]time.Duration{
		"out of room": time.Second, "full": 4 * time.Second, "broken": 4 * time.Second, "down": 4 * time.Second,
		"hung": 35 * time.Second,
	} {
		t.Run(fault, func(t *testing.T) {
			simulate(t, func(s *simulation) {
				e := s.orderedEdge()
				e.send(3 * time.Second)
				e.wantSwitches(0)
				e.home.fault.Store(fault)
				e.home.socket.isCut.Store(fault == "down")
				e.send(within)
				e.wantSwitches(1)

				e.home.fault.Store("")
				e.home.socket.isCut.Store(false)
				e.send(2 * time.Minute)
				e.wantSwitches(1)
				for _, r := range e.sink.receivers.describe() {
					if r.State != "reachable" || r.Home != (r.URL == e.other.url) || (r.LastError == "") != r.Home {
						s.Errorf("after the recovery: %+v", r)
					}
				}
			})
		})
	}
}

func TestAnEdgeKeepsItsHome(t *testing.T) {
	outage := func(d time.Duration) func(*orderedEdge) {
		return func(e *orderedEdge) {
			e.send(3 * time.Second)
			e.s.network.Set(simnet.Conditions{Cut: true})
			time.AfterFunc(d, func() { e.s.network.Set(simnet.Conditions{Delay: 10 * time.Millisecond}) })
			e.send(d)
		}
	}
	for name, disturb := range map[string]func(*orderedEdge){
		"its network fails for 2 s":  outage(2 * time.Second),
		"its network fails for 10 s": outage(10 * time.Second),
		"its network fails for 90 s": outage(90 * time.Second),
		"the home connects last": func(e *orderedEdge) {
			e.home.socket.isCut.Store(true)
			time.AfterFunc(time.Second, func() { e.home.socket.isCut.Store(false) })
		},
		"the home is busy once": func(e *orderedEdge) {
			e.send(time.Second)
			e.home.fault.Store("full")
			e.send(time.Second)
			e.home.fault.Store("")
		},
		"both hubs are full": func(e *orderedEdge) {
			e.send(time.Second)
			e.home.fault.Store("out of room")
			e.other.fault.Store("out of room")
			e.send(20 * time.Second)
			e.home.fault.Store("")
			e.other.fault.Store("")
		},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(s *simulation) {
				e := s.orderedEdge()
				disturb(e)
				before := e.home.stored.Load()
				e.send(30 * time.Second)
				e.wantSwitches(0)
				if e.home.stored.Load() == before {
					s.Error("delivery has not resumed")
				}
			})
		})
	}
}

func TestHubsThatFillInTurnDoNotShareAnEdge(t *testing.T) {
	simulate(t, func(s *simulation) {
		e := s.orderedEdge()
		for range 8 {
			e.send(10 * time.Second)
			filled := e.last
			filled.fault.Store("out of room")
			e.send(10 * time.Second)
			filled.fault.Store("")
		}
		e.wantSwitches(1)
		e.last.fault.Store("out of room")
		e.send(2 * stuckAfter)
		e.wantSwitches(2)
	})
}

// A hub that forwards to another asks for order until it has forwarded something.
func TestAnIdleHubsRequestForOrderDoesNotKeepItIdle(t *testing.T) {
	for idle := range 2 { // one of them is the home
		simulate(t, func(s *simulation) {
			hubs := []*hub{s.hub(), s.hub()}
			hubs[idle].needsOrder.Store(true)
			s.drain.BatchRecords = 10
			records := len(s.edge(strings.Join(urlsOf(hubs), ","), 200_000, []int{100}))
			s.awaitStored(records/10, hubs...)
			hubs[idle].needsOrder.Store(hubs[idle].stored.Load() == 0)
			s.awaitStored(records, hubs...)
			for i, h := range hubs {
				if got := int(h.stored.Load()); got < records/4 {
					s.Errorf("hub %d got %d of %d records", i, got, records)
				}
			}
		})
	}
}
