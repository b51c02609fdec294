//go:build cluster

package cluster

import (
	"context"
	"io"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/weida"
)

// oneWayRig is a proxy whose owner the test plays.
type oneWayRig struct {
	t        *testing.T
	ctx      context.Context
	proxy    *proxy
	owner    *weida.Acceptor
	producer *weida.Pusher
}

func newOneWayRig(t *testing.T) *oneWayRig {
	nodes, _ := startQueue(t, 3)
	n := nodes[0]
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	t.Cleanup(cancel)
	e := &proxy{node: n, path: "/played", forwarding: make(chan struct{}, 100), publish: orAllowAll(nil), wanted: true}
	owner, err := n.inner.Acceptor(e.path)
	r := &oneWayRig{t: t, ctx: ctx, proxy: e, owner: owner, producer: n.runtime.Pusher(weida.ClientTLS{})}
	r.check(err)
	r.check(n.putStatus(ctx, queueID(e.path), Status{Phase: Ready, Owner: n.opts.Node, Term: 1}))
	launchtest.Until(t, "the status", func() bool {
		_, registered := n.member(n.opts.Node)
		return registered && n.Status(e.path).Term == 1
	})
	e.updateRoute(ctx)
	lease, err := owner.Accept(ctx)
	r.check(err)
	grant, err := lease.Request.Reply(ctx, weida.Meta{})
	r.check(err)
	_, err = grant.Write([]byte{1})
	r.check(err)
	return r
}

func (r *oneWayRig) check(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// connect connects the producer to the path /front.
func (r *oneWayRig) connect() {
	n := r.proxy.node
	r.check(r.producer.Connect(r.ctx, n.address(Member{Name: n.opts.Node}, "/front")))
}

func (r *oneWayRig) nextAtOwner() *weida.IncomingTransfer {
	r.t.Helper()
	in, err := r.owner.Accept(r.ctx)
	r.check(err)
	return in.Transfer
}

// If a proxy forwarded the next message during a long body, a pause of the proxy would let it overtake at the owner.
func TestClusterForwardsALongOneWayMessageBeforeTheNext(t *testing.T) {
	t.Parallel()
	r := newOneWayRig(t)
	front, err := r.proxy.node.inner.QueueAcceptor("/front", func(in *weida.IncomingTransfer) {
		r.proxy.handleOneWay(r.ctx, in)
	})
	r.check(err)
	defer front.Close()
	r.connect()
	const size = headBytes + 100
	long, err := r.producer.Open(r.ctx, weida.Meta{})
	r.check(err)
	defer long.Cancel()
	_, err = long.Write(make([]byte, size))
	r.check(err)
	_, err = io.ReadFull(r.nextAtOwner(), make([]byte, size))
	r.check(err)

	// The long body never ends, so the next message may pass it, but only after waiting for a second.
	began := time.Now()
	r.check(r.producer.Send(r.ctx, weida.Meta{}, nil))
	r.nextAtOwner()
	if waited := time.Since(began); waited < time.Second {
		t.Errorf("the next message passed the long one after %v", waited)
	}
}

// A producer may close its link while its messages are still in the proxy's memory, as all but the last of a batch are.
func TestClusterForwardsTheOneWayMessagesOfAProducerThatIsGone(t *testing.T) {
	t.Parallel()
	r := newOneWayRig(t)
	front, err := r.proxy.node.inner.Puller("/front")
	r.check(err)
	r.connect()
	arrived := make([]*weida.IncomingTransfer, 90)
	for i := range arrived {
		r.check(r.producer.Send(r.ctx, weida.Meta{}, []byte{byte(i)}))
	}
	for i := range arrived {
		arrived[i], err = front.Recv(r.ctx)
		r.check(err)
	}
	r.check(r.producer.Close())
	<-arrived[0].Gone()
	for _, in := range arrived {
		if !r.proxy.awaitRoom(r.ctx, in) {
			t.Fatal("a message was dropped although there was room")
		}
		<-r.proxy.forwarding
		r.proxy.handleOneWay(r.ctx, in)
	}
	launchtest.Until(t, "the end of forwarding", func() bool { return len(r.proxy.forwarding) == 0 })
	route := routeOf(r.ctx, t, r.proxy)
	defer route.done()
	end, err := route.peer.Open(r.ctx, weida.Meta{})
	r.check(err)
	_, err = end.Finish()
	r.check(err)

	var got []byte
	for {
		body, err := r.nextAtOwner().Collect(1)
		r.check(err)
		if len(body) == 0 {
			break
		}
		got = append(got, body...)
	}
	if t.Logf("%d messages were in memory", len(got)); !slices.IsSorted(got) {
		t.Errorf("got the order %v", got)
	}
}

// Together the messages exceed the receive window of the link to the owner, which reads one at a time.
func TestClusterTakesLongOneWayMessagesOfManyProducers(t *testing.T) {
	t.Parallel()
	nodes, _ := startQueue(t, 3)
	relay := nodes[0]
	if relay.Status("/q").Owner == relay.opts.Node {
		relay = nodes[1]
	}
	launchtest.Until(t, "the relay to know the owner", func() bool {
		_, registered := relay.member(relay.Status("/q").Owner)
		return registered && relay.Status("/q").Phase == Ready
	})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	const producers = 48
	e := &proxy{node: relay, path: "/q", forwarding: make(chan struct{}, 100), publish: orAllowAll(nil), wanted: true}
	front, err := relay.inner.QueueAcceptor("/front", func(in *weida.IncomingTransfer) { e.handleOneWay(ctx, in) })
	if err != nil {
		t.Fatal(err)
	}
	defer front.Close()
	body := make([]byte, 1<<20)
	var sending sync.WaitGroup
	for range producers {
		sending.Go(func() {
			producer := relay.runtime.Pusher(weida.ClientTLS{})
			err := producer.Connect(ctx, relay.address(Member{Name: relay.opts.Node}, "/front"))
			if err == nil {
				err = producer.Send(ctx, weida.Meta{ContentLen: uint64(len(body))}, body)
			}
			if err != nil {
				t.Error(err)
			}
		})
	}
	defer sending.Wait()
	overtaken := 0
	launchtest.Until(t, "the admissions", func() bool {
		e.updateRoute(ctx) // as Node.serve does for its own proxies
		stats := ownerStats(nodes)
		overtaken = max(overtaken, stats.Admitting)
		return stats.Admitted == producers || overtaken > 1
	})
	if overtaken > 1 {
		t.Errorf("%d bodies stalled at the owner at once", overtaken)
	}
}
