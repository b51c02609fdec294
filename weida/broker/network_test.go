package broker_test

import (
	"context"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/test/simnet"
	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/broker"
)

func withDeadLetters(attempts uint64) broker.Options {
	return broker.Options{Queues: []broker.QueueOptions{
		{Path: "/q", Config: broker.Config{MaxAttempts: attempts}, DeadLetter: "/dead"}, {Path: "/dead"},
	}}
}

// Any address of a name may be the one that works, however far away it is.
func TestAddressesAreRaced(t *testing.T) {
	for works := range 4 {
		synctest.Test(t, func(t *testing.T) {
			w := newFixture(t, oneQueue("/q", broker.Config{}))
			w.net.Set(simnet.Conditions{Delay: 300 * time.Millisecond})
			p := w.runtime(weida.Options{Resolver: func(context.Context, string) (all []netip.Addr, _ error) {
				for i := range 3 { // the simulated network has only 10.0.0.1
					all = append(all, netip.AddrFrom4([4]byte{10, 0, 0, byte(5 + i)}))
					if i == works {
						all[i] = netip.MustParseAddr("10.0.0.1")
					}
				}
				return all, nil
			}}).Peer(weida.ClientTLS{})
			err := p.Connect(t.Context(), strings.Replace(w.url, "10.0.0.1", "broker.test", 1)+"/q")
			if works < 3 && err != nil || works == 3 && !strings.Contains(fmt.Sprint(err), "firewall blocks UDP") {
				t.Errorf("address %d of 3 works: %v", works+1, err)
			}
		})
	}
}

// wantStats checks a queue once the broker has had a second to act.
func (w *fixture) wantStats(unsettled int, requeued, dead uint64) {
	w.t.Helper()
	time.Sleep(time.Second) // fake time
	if st, _ := w.b.Stats("/q"); st.Unsettled != unsettled || st.Requeued != requeued || st.DeadLettered != dead {
		w.t.Fatalf("got %+v, want %d unsettled, %d requeued, %d dead letters", st, unsettled, requeued, dead)
	}
}

func TestStalledConsumerKeepsItsMessages(t *testing.T) {
	for _, stall := range []time.Duration{2 * time.Second, 7 * time.Second, 25 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			w := newFixture(t, withDeadLetters(1))
			w.confirmed(w.producer("/q"), "a", "b")
			s := w.consumer(weida.Options{}, "/q", "", 9)
			w.wantStats(2, 0, 0)
			w.net.Set(simnet.Conditions{Cut: true})
			time.Sleep(stall)
			w.net.Set(simnet.Conditions{})
			time.Sleep(time.Minute)
			w.want(s, "a/1", "b/1")
			w.wantStats(0, 0, 0)
		})
	}
}

// A message sent to a consumer that is cut off loses no attempt, and later ones go to the others.
func TestSilentConsumerGetsNoNewMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, withDeadLetters(1))
		socket := w.net.Listen()
		rt, err := weida.NewRuntime(weida.Options{DialFrom: socket})
		must(t, err)
		s := rt.Subscriber(weida.ClientTLS{})
		must(t, s.Subscribe(""))
		must(t, s.Connect(t.Context(), w.url+"/q"))
		must(t, s.Grant("", 9))
		p := w.producer("/q")
		time.Sleep(time.Second)
		must(t, socket.Close())
		_ = rt.Shutdown() // its socket is gone
		w.confirmed(p, "a")
		time.Sleep(2 * time.Second)
		w.confirmed(p, "b", "c")
		w.wantStats(1, 0, 0)
		w.want(w.consumer(weida.Options{}, "/q", "", 9), "b/1", "c/1", "a/2")
		w.wantStats(0, 1, 0)
	})
}

// A message that ends its consumers becomes a dead letter, and those prefetched behind it do not.
func TestPrefetchedMessagesLoseNoAttempt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, withDeadLetters(2))
		w.confirmed(w.producer("/q"), "poison", "a", "b")
		for round := range uint64(2) {
			s := w.consumer(weida.Options{}, "/q", "", 9)
			next(t, s)
			time.Sleep(time.Second)
			must(t, s.Close())
			w.wantStats(0, 3*(round+1), round)
		}
		w.want(w.consumer(weida.Options{}, "/q", "", 9), "a/3", "b/3")
	})
}

// loaded is a store that holds one message whose only attempt was interrupted.
type loaded struct{ broker.Memory }

func (*loaded) Load() (broker.State, error) {
	m := &broker.Message{Body: []byte("a")}
	return broker.State{Next: 2, Messages: []broker.Stored{{Seq: 1, Message: m, Attempts: 1}}}, nil
}

func TestRestartCostsNoAttempt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := withDeadLetters(1)
		o.Queues[0].Store = new(loaded)
		w := newFixture(t, o)
		w.want(w.consumer(weida.Options{}, "/q", "", 9), "a/2")
	})
}

func TestLeavingBetweenMessagesCostsNoAttempt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, withDeadLetters(1))
		w.confirmed(w.producer("/q"), "a", "b", "c")
		for _, taken := range [][]string{nil, {"a/2"}, {"b/3"}} {
			s := w.consumer(weida.Options{}, "/q", "", 9)
			time.Sleep(time.Second)
			w.want(s, taken...)
			must(t, s.Close())
			time.Sleep(time.Second)
		}
		w.wantStats(0, 6, 0)
	})
}

// Only the message that the consumer hangs on loses an attempt, and the consumer is served when it wakes.
func TestHungConsumerLosesItsMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := withDeadLetters(1)
		o.Queues[0].Config.SettleTimeout = 10 * time.Second
		w := newFixture(t, o)
		p := w.producer("/q")
		w.confirmed(p, "a", "b", "c")
		hung := w.consumer(weida.Options{}, "/q", "", 9)
		w.wantStats(3, 0, 0)
		w.want(w.consumer(weida.Options{}, "/q", "", 2), "b/2", "c/2")
		w.wantStats(0, 3, 1)
		w.want(hung, "a/1", "b/1", "c/1")
		w.confirmed(p, "d", "e")
		w.wantStats(2, 3, 1)
	})
}
