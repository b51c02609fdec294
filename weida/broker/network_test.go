package broker_test

import (
	"context"
	"encoding/binary"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/broker"
	"github.com/weir-agent/weir/weida/transport/simnet"
)

var links = flag.Int("links", 12, "number of links that TestDrawnLinks draws")

// narrow is a socket behind a path with an MTU and a bandwidth, which apply to what it sends.
type narrow struct {
	net.PacketConn
	payload, perSecond int // bytes
	sent               atomic.Int64

	mu   sync.Mutex
	free time.Time // when the path has sent what it has queued
}

func (c *narrow) WriteTo(p []byte, to net.Addr) (int, error) {
	c.sent.Add(int64(len(p)))
	c.mu.Lock()
	defer c.mu.Unlock()
	if queued := max(0, time.Until(c.free)); len(p) <= c.payload && queued < time.Second {
		queued += time.Duration(len(p)) * time.Second / time.Duration(c.perSecond)
		c.free = time.Now().Add(queued)
		packet := append([]byte(nil), p...)
		time.AfterFunc(queued, func() { _, _ = c.PacketConn.WriteTo(packet, to) })
	}
	return len(p), nil
}

func withDeadLetters(attempts uint64) broker.Options {
	return broker.Options{Queues: []broker.QueueOptions{
		{Path: "/q", Config: broker.Config{MaxAttempts: attempts}, DeadLetter: "/dead"}, {Path: "/dead"},
	}}
}

// Over any link, every confirmed message is processed, none is a dead letter, and little is resent.
func TestDrawnLinks(t *testing.T) {
	for seed := range uint64(*links) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { synctest.Test(t, func(t *testing.T) { drawnLink(t, seed) }) })
	}
}

func drawnLink(t *testing.T, seed uint64) {
	rng := rand.New(rand.NewPCG(seed, 0))
	upTo := func(d time.Duration) time.Duration { return time.Duration(rng.Int64N(int64(d))) }
	conditions := simnet.Conditions{
		Delay: upTo(1500 * time.Millisecond), Loss: rng.Float64() / 10, Reorder: rng.Float64() / 5,
		HoldBack: upTo(100 * time.Millisecond),
	}
	perSecond, payload := 8000<<rng.IntN(10), []int{1232, 1252, 1472}[rng.IntN(3)]
	w := newFixture(t, withDeadLetters(5))
	w.net.Set(conditions)
	socket := &narrow{PacketConn: w.net.Listen(), payload: payload, perSecond: perSecond}
	rt, err := weida.NewRuntime(weida.Options{DialFrom: socket})
	must(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Hour)
	var work sync.WaitGroup
	defer func() {
		cancel()
		must(t, rt.Shutdown())
		work.Wait()
	}()
	producer, consumer := rt.Requester(weida.ClientTLS{}), rt.Subscriber(weida.ClientTLS{})
	must(t, consumer.Subscribe(""))
	events := consumer.Events()
	for producer.Connect(ctx, w.url+"/q") != nil || consumer.Connect(ctx, w.url+"/q") != nil {
		must(t, ctx.Err())
	}
	work.Go(func() {
		for _, err := events.Next(ctx); err == nil; _, err = events.Next(ctx) {
			_ = consumer.Grant("", 1<<30) // each link needs credit
		}
	})
	stalls := []time.Duration{upTo(3 * time.Second), upTo(10 * time.Second), upTo(30 * time.Second)}
	work.Go(func() {
		for _, stall := range stalls {
			time.Sleep(5 * time.Second)
			w.net.Set(simnet.Conditions{Cut: true})
			time.Sleep(stall)
			w.net.Set(conditions)
		}
	})
	const messages = 40
	total := 0
	for i := range messages {
		body := make([]byte, 1+rng.IntN(1<<rng.IntN(17)))
		body[0], total = byte(i), total+len(body)
		id := binary.BigEndian.AppendUint64(make([]byte, 24), uint64(i+1))
		meta := weida.Meta{Extensions: []weida.Extension{{Key: broker.RecordIDExtension, Value: string(id)}}}
		work.Go(func() {
			time.Sleep(time.Duration(i) * time.Second)
			for ctx.Err() == nil {
				if in, err := producer.Request(ctx, meta, body); err == nil {
					_ = in.Close()
					return
				}
				time.Sleep(time.Second)
			}
		})
	}
	seen := map[byte]bool{}
	for len(seen) < messages {
		in, err := consumer.Recv(ctx)
		if err != nil {
			st, _ := w.b.Stats("/q")
			t.Fatalf("%d of %d processed: %v; %+v", len(seen), messages, err, st)
		}
		if body, err := in.Collect(1 << 20); err == nil {
			seen[body[0]] = true
			in.Settle(len(body))
		}
	}
	st, _ := w.b.Stats("/q")
	sent := int(socket.sent.Load())
	t.Logf("%+v, %d B/s, stalls %v: %d bytes for %d", conditions, perSecond, stalls, sent, total)
	if st.DeadLettered > 0 || sent > 4*total+500_000 { // the constant covers handshakes and keep-alives
		t.Errorf("%d dead letters; %d bytes sent for %d", st.DeadLettered, sent, total)
	}
}

// Any address of a name may be the one that works, however far away it is.
func TestAddressesAreRaced(t *testing.T) {
	for works := range 4 {
		synctest.Test(t, func(t *testing.T) {
			w := newFixture(t, queue("/q", broker.Config{}))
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
