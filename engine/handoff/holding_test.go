package handoff

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/engine/tracking"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/wab/record"
)

// leave has a pod leave a backlog during an outage.
func (w *world) leave(push func(*pod)) {
	w.setOutage(true)
	p := w.start()
	p.handoff.EndAdoption()
	push(p)
	p.stop()
	w.setOutage(false)
}

func pushFailing(n int) func(*pod) {
	return func(p *pod) {
		for range n {
			p.pushFailing()
		}
	}
}

func (w *world) awaitSound(limit time.Duration) {
	w.t.Helper()
	w.await("the sound records", limit, func() bool { return w.overdue() == 0 })
}

func TestFailingRecordsDoNotBlockTheirBacklog(t *testing.T) {
	for _, orderKey := range []string{"", "{.key}"} {
		simulate(t, 1, func(w *world) {
			w.orderKey = orderKey
			w.window = 100
			w.endpoints[0].fails = true
			w.leave(func(p *pod) {
				for range 250 {
					p.pushOne(keyOfFailing+1, failing) // Its shard comes first.
				}
				p.push(100)
			})
			w.start()
			w.awaitSound(3 * time.Minute)
		})
	}
}

func TestFailingRecordsDoNotBlockOtherBacklogs(t *testing.T) {
	for name, c := range map[string]struct{ backlogs, records, own int }{
		"one record":                {backlogs: 1, records: 1},
		"more than the window":      {backlogs: 1, records: 1000},
		"more backlogs than it has": {backlogs: 3 * maxLiveBacklogs, records: 1},
		"a record of its own":       {own: 1},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, func(w *world) {
				w.window = 100
				w.endpoints[0].fails = true
				for range c.backlogs {
					w.leave(pushFailing(c.records))
				}
				p := w.start()
				pushFailing(c.own)(p)
				time.Sleep(15 * time.Second)
				other := w.startWith(podOptions{isRefused: true})
				other.handoff.EndAdoption()
				other.push(100).stop()
				w.awaitSound(2 * time.Minute)
			})
		})
	}
}

func TestAnAdopterThatCannotDeliverGivesWayToOneThatCan(t *testing.T) {
	for name, o := range map[string]podOptions{
		"a wrong token": {isRefused: true},
		"a small log":   {walBytes: 1 << 20},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, func(w *world) {
				w.leave(func(p *pod) {
					p.push(10)
					w.padding = strings.Repeat("x", 2<<20)
					p.push(1)
					w.padding = ""
					p.push(10)
				})
				w.startWith(o)
				time.Sleep(5 * time.Second)
				w.start()
				w.settle(giveBackAfter + watchPause)
				w.wantDuplicates(0)
			})
		})
	}
}

func TestAnAdopterWithoutProgressHoldsFewBacklogsAndKeepsTrying(t *testing.T) {
	testtier.Extended(t)
	simulate(t, 1, func(w *world) {
		for range 10 {
			w.leave(func(p *pod) { p.push(5) })
		}
		w.setOutage(true)
		p := w.start()
		hasGivenBack := false
		for range 3600 {
			time.Sleep(time.Second)
			h := p.status()
			if h.AdoptedBacklogs > maxLiveBacklogs {
				t.Fatalf("it holds %d backlogs", h.AdoptedBacklogs)
			}
			isGivenBack := func(b BacklogStatus) bool { return b.State == BacklogGivenBack }
			hasGivenBack = hasGivenBack || slices.ContainsFunc(h.Backlogs, isGivenBack)
		}
		if h := p.status(); !hasGivenBack || h.Adoptions > 100 {
			t.Errorf("the status has shown a backlog as given back: %v, after %d adoptions", hasGivenBack, h.Adoptions)
		}
		w.setOutage(false)
		w.settle(time.Minute)
	})
}

func TestTheStatusCountsTheRecordsBeyondTheWindow(t *testing.T) {
	simulate(t, 1, func(w *world) {
		w.window = 100
		w.durability = record.Buffered
		w.orphan(1000)
		foreign := w.startWith(podOptions{destination: "elsewhere"})
		time.Sleep(time.Second)
		w.wantStatus(foreign, "all records", func(h *Status) bool { return h.RecordsInUnclaimedBacklogs == 1000 })
		w.setOutage(true)
		p := w.start()
		time.Sleep(time.Second)
		w.wantStatus(p, "all records", func(h *Status) bool {
			return h.AdoptedRecords == 100 && h.RecordsInAdoptedBacklogs == 1000 && h.Backlogs[0].Records == 1000
		})
		w.setOutage(false)
		w.await("a part", time.Minute, func() bool { return w.missing() < 700 })
		p.engine.Deliveries[0].Pause(true)
		time.Sleep(time.Second)
		w.wantStatus(p, "the rest", func(h *Status) bool { return h.RecordsInAdoptedBacklogs == int64(w.missing()) })
	})
}

func TestOnlyAWeirWithTheSameDestinationAdoptsUnlessItIsTold(t *testing.T) {
	simulate(t, 1, func(w *world) {
		w.orphan(10)
		p := w.startWith(podOptions{destination: "production"})
		time.Sleep(time.Hour)
		w.wantStatus(p, "a backlog for another destination", func(h *Status) bool {
			return h.Backlogs[0].State == BacklogOtherDestination && h.BacklogsWithoutSink == 1 && w.missing() == 10 && !h.Busy
		})

		if _, err := p.handoff.Assign(context.Background(), "sink-0"); err == nil {
			t.Error("a part of a name has selected a backlog")
		}
		ofDestination, _, _ := strings.Cut(p.status().Backlogs[0].Name, ".")
		if n, err := p.handoff.Assign(context.Background(), ofDestination); n != 1 || err != nil {
			t.Errorf("Assign: %d and %v", n, err)
		}
		w.settle(5 * time.Second)

		w.orphan(10)
		time.Sleep(time.Hour)
		if w.missing() != 10 {
			t.Error("the command has covered a later backlog")
		}
	})
}

func TestABacklogWithoutADigestIsAdoptedForAnyDestination(t *testing.T) {
	simulate(t, 1, func(w *world) {
		w.orphan(10)
		w.locked(func() {
			for name, o := range maps.Clone(w.bucket.objects) {
				delete(w.bucket.objects, name)
				w.bucket.objects[strings.Replace(name, "x"+DigestOf(""), "", 1)] = o
			}
		})
		w.startWith(podOptions{destination: "production"})
		w.settle(5 * time.Second)
	})
}

func TestANewDestinationTakesAlongOnlyTheWeirsOwnRecords(t *testing.T) {
	simulate(t, 1, func(w *world) {
		w.orphan(10)
		w.setOutage(true)
		p := w.start()
		time.Sleep(time.Second)
		p.push(7)
		time.Sleep(copyTime)
		moved := SinkID{Name: "sink-0", Type: "http", Digest: DigestOf("moved")}
		if err := p.handoff.ChangeSinks([]SinkID{moved}, func() error { return nil }); err != nil {
			t.Fatal(err)
		}
		time.Sleep(copyTime)
		p.kill()

		w.setOutage(false)
		w.startWith(podOptions{destination: "moved"})
		time.Sleep(time.Hour)
		if w.missing() != 10 {
			t.Errorf("%d records are missing, want the 10 of the former destination", w.missing())
		}
		w.start()
		w.settle(5 * time.Second)
		w.wantDuplicates(0)
	})
}

func TestNoBacklogIsAdoptedForADestinationThatTheSinkHasYetToUse(t *testing.T) {
	for _, result := range []error{nil, errors.New("the new sink cannot be opened")} {
		simulate(t, 1, func(w *world) {
			w.orphan(10)
			p := w.startWith(podOptions{destination: "staging"})
			time.Sleep(time.Minute)
			ofBacklog := SinkID{Name: "sink-0", Type: "http", Digest: DigestOf("")}
			err := p.handoff.ChangeSinks([]SinkID{ofBacklog}, func() error {
				time.Sleep(time.Minute) // Another sink's drain is slow to stop.
				if w.missing() != 10 {
					t.Errorf("%d records have gone to the former destination", 10-w.missing())
				}
				return result
			})
			if !errors.Is(err, result) {
				t.Errorf("got %v, want %v", err, result)
			}
			if result != nil {
				time.Sleep(time.Hour)
				if w.missing() != 10 {
					t.Errorf("%d records were adopted after a change that has failed", 10-w.missing())
				}
				w.start()
			}
			w.settle(5 * time.Second)
			w.wantDuplicates(0)
		})
	}
}

func TestAnAdoptedBacklogIsDeliveredAboutAsFastAsAnOwnOne(t *testing.T) {
	testtier.Extended(t)
	var took [2]time.Duration
	for i := range took {
		simulate(t, 1, func(w *world) {
			w.orderKey = ""
			w.segmentBytes = 16 << 20
			w.durability = record.Buffered
			w.endpoints[0].latency = 400 * time.Millisecond
			w.leave(func(p *pod) {
				for range 3 * tracking.DefaultWindow {
					p.pushOne(0, sound)
				}
			})
			began := time.Now()
			if i == 0 {
				w.restart(w.started[0].volume)
			} else {
				w.start()
			}
			w.await("the records", time.Minute, func() bool { return w.missing() == 0 })
			took[i] = w.endpoints[0].lastArrival.Sub(began)
		})
	}
	t.Logf("from the disk: %v; adopted: %v", took[0], took[1])
	if took[1] > took[0]*3/2 {
		t.Error("that is more than 1.5 times as long")
	}
}
