package weidasink

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/base/beat"
	"github.com/weir-agent/weir/internal/format/uplink"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/sinktest"
	"github.com/weir-agent/weir/weida"
)

// deliverAndAnswer returns the extensions of a current hub's confirm for a batch with that many records.
func (h *hub) deliverAndAnswer(in *weida.IncomingRequest, records int64) []weida.Extension {
	h.undelivered.Add(records)
	time.AfterFunc(time.Duration(h.lag.Load()), func() { h.undelivered.Add(-records) })
	confirm := []weida.Extension{{Key: uplink.BatchExtension, Value: uplink.ShareOfHub(0, h.needsOrder.Load())}}
	if _, isAsked := in.Meta().Extension(uplink.QuestionExtension); !isAsked {
		return confirm
	}
	h.questions.Add(1)
	if h.fault.Load() == "answers no at once" {
		return confirm
	}
	ctx, cancel := context.WithTimeout(in.Context(), uplink.QuestionTimeout)
	defer cancel()
	for h.undelivered.Load() > 0 || h.isStuck.Load() {
		if !beat.Sleep(ctx, 50*time.Millisecond) {
			return confirm
		}
	}
	return append(confirm, weida.Extension{Key: uplink.QuestionExtension})
}

// displacedEdge returns an edge whose preferred hub, e.home, has just recovered. Both hubs answer questions.
func (s *simulation) displacedEdge() *orderedEdge {
	e := s.orderedEdge()
	e.home.answersQuestions.Store(true)
	e.other.answersQuestions.Store(true)
	e.send(2 * time.Second)
	e.displace()
	return e
}

func (e *orderedEdge) displace() {
	e.home.fault.Store("broken")
	e.send(5 * time.Second)
	e.home.fault.Store("")
	if e.last != e.other {
		e.s.Fatal("the edge has not left its preferred hub")
	}
}

// sendUntilBack sends an ordered record after each gap, until the preferred hub stores one or limit has passed. It
// fails the test if that record can overtake another, or if a record waits for more than a moment.
func (e *orderedEdge) sendUntilBack(gap, limit time.Duration) (took time.Duration) {
	e.s.Helper()
	const moment = uplink.QuestionTimeout + 200*time.Millisecond
	began := time.Now()
	for ; time.Since(began) < limit; time.Sleep(gap) {
		sentAt := time.Now()
		out := e.sink.Deliver(e.s.Context(), ordered("a"))
		if waited := time.Since(sentAt); !allDelivered(out) || waited > moment {
			e.s.Fatalf("got %+v after %v", out, waited)
		}
		if e.displacement() != "" {
			continue
		}
		if n := e.other.undelivered.Load(); n > 0 {
			e.s.Fatalf("the edge has returned while its former home had %d records", n)
		}
		e.last = e.home
		break
	}
	return time.Since(began)
}

// displacement returns why the edge's status says that it is displaced, or "".
func (e *orderedEdge) displacement() string {
	described := e.sink.Abilities().Receivers()
	return described[slices.IndexFunc(described, func(r sinks.Receiver) bool { return r.Home })].Displaced
}

func (e *orderedEdge) wantDisplacement(reason string) {
	e.s.Helper()
	if got := e.displacement(); got != reason {
		e.s.Errorf("the edge is displaced for the reason %q, want %q", got, reason)
	}
}

func (s *simulation) wantBetween(what string, got, least, most time.Duration) {
	s.Helper()
	if got < least || got > most {
		s.Errorf("%s took %v, want %v to %v", what, got, least, most)
	}
}

func TestAnEdgeWithSteadyTrafficReturnsAfterAHealthyMinute(t *testing.T) {
	for name, preferredIsOld := range map[string]bool{"to a current hub": false, "to an old hub": true} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(s *simulation) {
				e := s.displacedEdge()
				e.home.answersQuestions.Store(!preferredIsOld)
				e.other.lag.Store(int64(1500 * time.Millisecond)) // so it always has records of the edge
				e.wantDisplacement(targetIsOnProbation)
				s.wantBetween("the return", e.sendUntilBack(300*time.Millisecond, 2*time.Minute), time.Minute, 75*time.Second)
				before := e.other.stored.Load()
				e.send(5 * time.Second)
				if e.other.stored.Load() != before {
					s.Error("the former home still gets records")
				}
			})
		})
	}
}

func TestAnOutageOfThePreferredHubRestartsItsMinute(t *testing.T) {
	simulate(t, func(s *simulation) {
		e := s.displacedEdge()
		e.send(45 * time.Second)
		e.home.socket.isCut.Store(true)
		e.send(8 * time.Second)
		e.home.socket.isCut.Store(false)
		s.wantBetween("the return", e.sendUntilBack(time.Second, 2*time.Minute), time.Minute, 80*time.Second)
	})
}

func TestAnEdgeWithoutTrafficReturns(t *testing.T) {
	simulate(t, func(s *simulation) {
		e := s.displacedEdge()
		for range 75 {
			e.sink.reportBacklog(0) // as the daemon does
			time.Sleep(time.Second)
		}
		e.wantDisplacement("")
	})
}

func TestUnorderedRecordsNeitherPreventAReturnNorWaitForIt(t *testing.T) {
	simulate(t, func(s *simulation) {
		e := s.displacedEdge()
		e.send(50 * time.Second)
		e.home.lag.Store(int64(time.Second))
		e.other.lag.Store(int64(time.Second))
		for began := time.Now(); e.displacement() != ""; time.Sleep(200 * time.Millisecond) {
			sentAt := time.Now()
			if out := e.sink.Deliver(s.Context(), sinktest.BatchOf("a")); !allDelivered(out) {
				s.Fatalf("got %+v", out)
			}
			s.wantBetween("an unordered record", time.Since(sentAt), 0, 200*time.Millisecond)
			if time.Since(began) > 25*time.Second {
				s.Fatal("the edge has not returned: ", e.displacement())
			}
		}
	})
}

func TestAnEdgeStaysWhileItsHomeHasItsRecordsAndAsksLessOften(t *testing.T) {
	simulate(t, func(s *simulation) {
		e := s.displacedEdge()
		e.other.isStuck.Store(true)
		var askedAt []time.Time
		for began := time.Now(); len(askedAt) < 4 && time.Since(began) < 5*time.Minute; {
			e.sendUntilBack(time.Second, time.Second)
			if int(e.other.questions.Load()) > len(askedAt) {
				askedAt = append(askedAt, time.Now())
			}
		}
		e.wantDisplacement(homeHasRecords)
		if len(askedAt) < 4 {
			s.Fatalf("the edge has asked %d times", len(askedAt))
		}
		for i, pause := range []time.Duration{15 * time.Second, 30 * time.Second, time.Minute} {
			s.wantBetween("a pause between attempts", askedAt[i+1].Sub(askedAt[i]), pause*3/4, pause+5*time.Second)
		}
		time.Sleep(uplink.QuestionTimeout) // the last question ends
		e.other.isStuck.Store(false)
		s.wantBetween("the return", e.sendUntilBack(time.Second, 5*time.Minute), 80*time.Second, 125*time.Second)
	})
}

func TestAnOrdinaryConfirmIsNoYes(t *testing.T) {
	simulate(t, func(s *simulation) {
		e := s.displacedEdge()
		e.other.fault.Store("answers no at once")
		e.sendUntilBack(time.Second, 80*time.Second)
		e.wantDisplacement(homeHasRecords)
	})
}

func TestAnEdgeDoesNotAskItsHomeWhileABatchIsInFlight(t *testing.T) {
	simulate(t, func(s *simulation) {
		e := s.displacedEdge()
		e.send(52 * time.Second)
		e.other.fault.Store("hung")
		s.run(func(ctx context.Context) error {
			e.sink.Deliver(ctx, ordered("hangs"))
			return nil
		})
		time.Sleep(time.Second)
		e.other.fault.Store("")
		e.sendUntilBack(time.Second, 22*time.Second)
		e.wantDisplacement(homeHasRecords)
		if e.home.questions.Load() == 0 || e.other.questions.Load() > 0 {
			s.Errorf("the preferred hub got %d questions, and the home %d", e.home.questions.Load(), e.other.questions.Load())
		}
	})
}

func TestAnEdgeDoesNotReturnToAHubThatIsNotReady(t *testing.T) {
	for name, c := range map[string]struct {
		spoil func(*hub)
		want  string
	}{
		"it has earlier records": {func(h *hub) { h.isStuck.Store(true) }, targetIsNotReady},
		"it is full":             {func(h *hub) { h.fault.Store("takes only empty batches") }, targetIsNotReady},
		"it hangs":               {func(h *hub) { h.fault.Store("hung") }, targetIsOnProbation},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(s *simulation) {
				e := s.displacedEdge()
				e.send(30 * time.Second)
				c.spoil(e.home)
				e.sendUntilBack(time.Second, time.Minute)
				e.wantDisplacement(c.want)
				if e.other.questions.Load() > 0 {
					s.Error("the edge has paused its records in vain")
				}
			})
		})
	}
}

func TestAHubThatFailsAgainMustBeHealthyForLonger(t *testing.T) {
	simulate(t, func(s *simulation) {
		e := s.displacedEdge()
		wantReturnAfter := func(probation time.Duration) {
			s.Helper()
			s.wantBetween("the return", e.sendUntilBack(5*time.Second, time.Hour), probation, probation+20*time.Second)
		}
		for _, probation := range []time.Duration{time.Minute, 2 * time.Minute} {
			wantReturnAfter(probation)
			e.displace()
		}
		wantReturnAfter(4 * time.Minute)
		time.Sleep(settledAfter)
		e.displace()
		wantReturnAfter(time.Minute)
	})
}

func TestAnEdgeStaysWithAnOldHub(t *testing.T) {
	simulate(t, func(s *simulation) {
		e := s.displacedEdge()
		e.other.answersQuestions.Store(false)
		for range 90 {
			s.wantBetween("a record", e.sendUntilBack(time.Second, time.Second), 0, 1200*time.Millisecond)
		}
		e.wantDisplacement(homeCannotConfirm)

		e.other.answersQuestions.Store(true) // an upgrade
		s.wantBetween("the return", e.sendUntilBack(time.Second, time.Minute), 0, 5*time.Second)
	})
}

func TestAnEdgeStaysWithABrokerButReturnsToOne(t *testing.T) {
	for name, prefersBroker := range map[string]bool{"the home is a broker": false, "it prefers a broker": true} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(s *simulation) {
				h := s.hub()
				h.answersQuestions.Store(true)
				e := &orderedEdge{s: s, other: h, sink: s.sink(h.url, s.queue(1<<20, 1<<30))}
				table := e.sink.receivers
				table.home = home{ranked: slices.Clone(table.listed)}
				want := homeCannotConfirm
				if prefersBroker {
					slices.Reverse(table.home.ranked)
					want = ""
				}
				table.home.current = table.home.ranked[1]
				e.sendUntilBack(time.Second, 90*time.Second)
				e.wantDisplacement(want)
			})
		})
	}
}

func TestAnEdgeMovesToTheBestHubThatIsUp(t *testing.T) {
	simulate(t, func(s *simulation) {
		hubs := map[string]*hub{}
		var urls []string
		for range 3 {
			h := s.hub()
			h.answersQuestions.Store(true)
			hubs[h.url] = h
			urls = append(urls, h.url)
		}
		sink := s.sink(urls...)
		ranked := sink.receivers.home.ranked
		e := &orderedEdge{s: s, sink: sink, home: hubs[ranked[1].url], other: hubs[ranked[2].url]}
		hubs[ranked[0].url].socket.isCut.Store(true)
		e.displace()
		e.send(80 * time.Second)
		if e.last != e.home || e.home.stored.Load() == 0 {
			s.Error("the edge has not moved to its second choice")
		}
		e.wantDisplacement(targetIsOnProbation)
	})
}

func TestErrorsCallAHubAHub(t *testing.T) {
	for want, isKnown := range map[string]bool{"the hub is ": true, "the hub or broker is ": false} {
		for _, fault := range []string{"hung", "down"} {
			simulate(t, func(s *simulation) {
				h := s.hub()
				h.answersQuestions.Store(isKnown)
				sink := s.sink(h.url)
				sink.Deliver(s.Context(), ordered("a"))
				h.fault.Store(fault)
				h.socket.isCut.Store(fault == "down")
				reasons := ""
				for range 3 {
					reasons += sink.Deliver(s.Context(), ordered("b"))[0].Reason + "\n"
					reasons += sink.Abilities().Receivers()[0].LastError + "\n"
				}
				if !strings.Contains(reasons, want) || isKnown && strings.Contains(reasons, "broker") {
					s.Errorf("%s: want %q in:\n%s", fault, want, reasons)
				}
			})
		}
	}
}
