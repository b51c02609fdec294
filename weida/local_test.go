package weida

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/weida/internal/localtransport"
	"github.com/weir-agent/weir/weida/internal/message"
	"github.com/weir-agent/weir/weida/session"
	"github.com/weir-agent/weir/weida/wire"
)

// inprocRig returns a rig whose servers listen in-process.
func inprocRig(t *testing.T) *rig {
	r := newRig(t)
	r.over = OverInproc
	return r
}

func TestBindInprocRefuses(t *testing.T) {
	rig := inprocRig(t)
	l := rig.runtime(Options{}).Listener()
	must1(l.BindInproc("taken"))(t)
	for _, bus := range []string{"", "a/b", "a@b", "a\x00b", strings.Repeat("b", 257)} {
		_, err := l.BindInproc(bus)
		wantErr(t, err, ErrInvalidAddress)
	}
	_, err := l.BindInproc("taken")
	wantErr(t, err, localtransport.ErrBusTaken)
	check(t, l.Close())
	_, err = l.BindInproc("other")
	wantErr(t, err, ErrClosed)
	free := rig.runtime(Options{}).Listener()
	for _, bus := range []string{"taken", "other"} { // both are free again
		must1(free.BindInproc(bus))(t)
	}
}

func TestDialLocalFailures(t *testing.T) {
	p := inprocRig(t).runtime(Options{}).Peer(ClientTLS{})
	err := p.Connect(t.Context(), "weida+inproc://nobody/x")
	lost, ok := errors.AsType[*ConnectionLostError](err)
	if !ok || lost.Cause != CausePeerClosed || !errors.Is(err, localtransport.ErrNoBus) {
		t.Errorf("got %v, want the peer to be gone", err)
	}
	foreign := SchemePipe
	if overSystem == OverPipe {
		foreign = SchemeUnix
	}
	err = p.Connect(t.Context(), foreign+"://name/x")
	wantErr(t, err, ErrUnsupported)
	if err == nil || !strings.Contains(err.Error(), foreign+" on "+runtime.GOOS) {
		t.Errorf("got %v, want it to name what is not supported", err)
	}
}

// Over a socket, the kernel identifies the peer, a refusal fails the next write, and closing the
// binding removes the socket.
func TestUnix(t *testing.T) {
	rig := newRig(t)
	rig.over = overSystem
	s := rig.server(Options{})
	pull := must1(s.Puller("/p"))(t)
	push := rig.runtime(Options{}).Pusher(ClientTLS{})
	connect(t, push, s.url("/p"), s.url("/nobody"))
	check(t, push.Disconnect(s.url("/nobody")))
	check(t, push.Send(t.Context(), Meta{}, []byte("hello")))
	in := must1(pull.Recv(t.Context()))(t)
	peer := in.Meta().Peer
	known := peer.UID == uint32(os.Geteuid())
	if overSystem == OverPipe {
		known = peer.SID != ""
	}
	if !known || peer.PID != int32(os.Getpid()) {
		t.Errorf("got peer %+v", peer)
	}
	collect(t, in)
	out := must1(push.Open(t.Context(), Meta{}))(t)
	defer out.Cancel()
	check(t, must1(pull.Recv(t.Context()))(t).Close())
	chunk := make([]byte, 1<<20)
	var err error
	for err == nil {
		_, err = out.Write(chunk)
	}
	wantErr(t, err, ErrCanceled)
	path := s.binding.Addr().String()
	check(t, s.binding.Close())
	if _, err := os.Lstat(path); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the socket is still there: %v", err)
	}
	wantErr(t, rig.runtime(Options{}).Peer(ClientTLS{}).Connect(t.Context(), s.url("/p")), ErrConnectionLost)
}

// A request to a puller is refused, not taken for a message.
func TestUnixRequestToAPuller(t *testing.T) {
	rig := newRig(t)
	rig.over = overSystem
	s := rig.server(Options{})
	pull := must1(s.Puller("/p"))(t)
	rt := rig.runtime(Options{})
	r, push := rt.Requester(ClientTLS{}), rt.Pusher(ClientTLS{})
	connect(t, r, s.url("/p"))
	connect(t, push, s.url("/p"))
	_, err := r.Request(t.Context(), Meta{}, []byte("request"))
	wantErr(t, err, ErrUnsupported)
	check(t, push.Send(t.Context(), Meta{}, []byte("message")))
	if got := must1(must1(pull.Recv(t.Context()))(t).Collect(99))(t); string(got) != "message" {
		t.Errorf("the puller got %q", got)
	}
}

// A replier sees that its requester has given up, whether or not the request was finished.
func TestUnixCanceledRequest(t *testing.T) {
	rig := newRig(t)
	rig.over = overSystem
	s := rig.server(Options{})
	replier := must1(s.Replier("/r"))(t)
	r := rig.runtime(Options{}).Requester(ClientTLS{})
	connect(t, r, s.url("/r"))
	for _, finish := range []bool{true, false} {
		out, reply, err := r.Open(t.Context(), Meta{})
		check(t, err)
		in := must1(replier.Accept(t.Context()))(t)
		if finish {
			must1(out.Finish())(t)
		}
		out.Cancel()
		check(t, reply.Close())
		if _, err := in.Body().Collect(99); (err == nil) != finish {
			t.Errorf("finished: %t, but reading the request gave %v", finish, err)
		}
		<-in.Canceled()
		check(t, in.Close())
	}
}

// Negotiation also applies over a socket, and the failure code reaches the dialler.
func TestUnixNegotiates(t *testing.T) {
	rig := newRig(t)
	rig.over = overSystem
	s := rig.server(Options{})
	stored := Guarantees{Acknowledgement: AckStored, Durability: Flushed}
	err := rig.runtime(Options{Offered: stored, Required: stored}).Peer(ClientTLS{}).Connect(t.Context(), s.url("/p"))
	wantErr(t, err, ErrNegotiation)
}

// A runtime without Options.Buses has a private registry.
func TestBusesArePrivateByDefault(t *testing.T) {
	one, other := must1(NewRuntime(Options{}))(t), must1(NewRuntime(Options{}))(t)
	t.Cleanup(func() {
		check(t, one.Shutdown())
		check(t, other.Shutdown())
	})
	must1(one.Listener().BindInproc("bus"))(t)
	check(t, one.Peer(ClientTLS{}).Connect(t.Context(), "weida+inproc://bus/x"))
	wantErr(t, other.Peer(ClientTLS{}).Connect(t.Context(), "weida+inproc://bus/x"), ErrConnectionLost)
}

func TestInprocRefusesOneLinkTooMany(t *testing.T) {
	rig := inprocRig(t)
	s := rig.server(Options{MaxConnections: 1})
	connect(t, rig.runtime(Options{}).Peer(ClientTLS{}), s.url("/x"))
	wantErr(t, rig.runtime(Options{}).Peer(ClientTLS{}).Connect(t.Context(), s.url("/x")), ErrLimitExceeded)
}

// Closing a binding is reported as CausePeerClosed, and the link returns when the bus is bound
// again.
func TestInprocRedials(t *testing.T) {
	rig := inprocRig(t)
	s := rig.server(Options{})
	pull := must1(s.Puller("/p"))(t)
	push := rig.runtime(Options{Reconnect: ReconnectPolicy{Initial: 1}}).Pusher(ClientTLS{})
	connect(t, push, s.url("/p"))
	events := push.Events()
	bus := s.binding.Addr().String()
	check(t, s.binding.Close())
	if e, ok := must1(events.Next(deadline(t)))(t).(Lost); !ok || e.Err.Cause != CausePeerClosed {
		t.Errorf("got %+v, want Lost with CausePeerClosed", e)
	}
	must1(s.BindInproc(bus))(t)
	check(t, push.Send(t.Context(), Meta{}, []byte("again")))
	if got := collect(t, must1(pull.Recv(deadline(t)))(t)); got != "again" {
		t.Errorf("got %q", got)
	}
}

// Copies for a subscriber with no parked connection count as NoParkedConnection. Other subscribers
// are not delayed, and the subscription survives.
func TestNoParkedConnection(t *testing.T) {
	testtier.Full(t)
	rig := newRig(t)
	rig.over = overSystem
	s := rig.server(Options{})
	p := must1(s.Publisher("/p"))(t)
	bare := rig.dialSystem(s, localtransport.Config{MaxParked: -1})
	t.Cleanup(func() { bare.Close(0, "") })
	greet(t, bare, plainHello())
	sendUni(t, bare, must1(wire.AppendSubscribe(nil, wire.Subscription{Endpoint: "/p"}, 1024))(t), true)
	sub := rig.subscriber(Options{}, s.url("/p"), "")
	s.subscribers(t, "/p", 2, 2)
	for i := range 2 {
		if n := must1(p.Publish(Meta{Topic: "t"}, []byte("x")))(t); n != 2 {
			t.Errorf("queued for %d, want 2", n)
		}
		received(t, sub)
		check(t, p.Flush(deadline(t)))
		if d := p.DroppedOn("t"); d != (Drops{NoParkedConnection: uint64(i + 1)}) || d.Total() != uint64(i+1) {
			t.Errorf("dropped %+v, want NoParkedConnection = %d", d, i+1)
		}
	}
	w := must1(p.Open(t.Context(), Meta{Topic: "film"}))(t)
	must1(w.WriteNow([]byte("x")))(t)
	must1(w.Finish())(t)
	received(t, sub)
	<-w.ctx.Done()
	if d := p.DroppedOn("film"); d != (Drops{NoParkedConnection: 1}) {
		t.Errorf("dropped %+v, want NoParkedConnection = 1", d)
	}
	s.subscribers(t, "/p", 2, 2)
}

// A burst can far exceed the number of parked connections, because used ones are replaced.
func TestBurstOverParkedConnections(t *testing.T) {
	rig := newRig(t)
	rig.over = overSystem
	s := rig.server(Options{})
	p := must1(s.Publisher("/p"))(t)
	sub := rig.subscriber(Options{Limits: Limits{MaxParkedReverse: 2}}, s.url("/p"), "")
	s.subscribers(t, "/p", 1, 1)
	const burst = 200
	for range burst {
		must1(p.Publish(Meta{}, []byte("x")))(t)
	}
	for range burst {
		received(t, sub)
	}
	if d := p.Dropped(); d.Total() != 0 {
		t.Errorf("dropped %+v", d)
	}
}

// A receiver with parking disabled could never get a message, so Connect fails.
func TestReceiverRequiresParking(t *testing.T) {
	rig := newRig(t)
	rig.over = overSystem
	s := rig.server(Options{})
	must1(s.Pair("/pair"))(t)
	none := rig.runtime(Options{Limits: Limits{MaxParkedReverse: -1}})
	sub := none.Subscriber(ClientTLS{})
	wantErr(t, sub.Connect(t.Context(), s.url("/p")), ErrUnsupported)
	wantErr(t, none.Pair(ClientTLS{}).Connect(t.Context(), s.url("/pair")), ErrUnsupported)
	if n := sub.PeerCount(); n != 0 {
		t.Errorf("got %d peers", n)
	}
	// Carriers that need no parking still work.
	rig.over = OverInproc
	near := rig.server(Options{})
	check(t, sub.Connect(t.Context(), near.url("/p")))
}

// Rapid subscribe and unsubscribe calls converge on the final state, even though local transports
// do not order their frames.
func TestFilterChurn(t *testing.T) {
	overEach(t, func(t *testing.T, rig *rig) {
		s := rig.server(Options{})
		sub := rig.subscriber(Options{}, s.url("/p"))
		for i := range 50 {
			check(t, sub.Subscribe("kept"))
			check(t, sub.Subscribe("gone"))
			sub.Unsubscribe("gone")
			if i < 49 {
				sub.Unsubscribe("kept")
			}
		}
		check(t, sub.Subscribe("last"))
		// Changes to one filter are ordered, but changes to different filters are not.
		want := []string{"kept", "last"}
		var got []string
		for ctx := deadline(t); !slices.Equal(got, want); yield() {
			if ctx.Err() != nil {
				t.Fatalf("got %q, want %q", got, want)
			}
			got = nil
			s.ns.EachMember("/p", func(m *session.Member) bool {
				got = append(got, m.Filters...)
				return true
			})
			slices.Sort(got)
		}
	})
}

// Shutdown waits for a socket link's goroutines, even with transfers in flight. The pushed messages
// fit in a socket or pipe buffer.
func TestShutdownWaitsForSockets(t *testing.T) {
	testtier.Extended(t)
	for range 20 {
		rig := newRig(t)
		rig.over = overSystem
		s := rig.server(Options{})
		must1(s.Puller("/p"))(t)
		p := must1(s.Publisher("/pub"))(t)
		c := rig.runtime(Options{})
		push, sub := c.Pusher(ClientTLS{}), c.Subscriber(ClientTLS{})
		check(t, sub.Subscribe(""))
		connect(t, push, s.url("/p"))
		connect(t, sub, s.url("/pub"))
		s.subscribers(t, "/pub", 1, 1)
		must1(p.Publish(Meta{}, make([]byte, windowful)))(t) // never read
		for range 10 {
			out := must1(push.Open(t.Context(), Meta{}))(t)
			defer out.Cancel()
			must1(out.Write([]byte("begun")))(t)
			check(t, push.Send(t.Context(), Meta{}, make([]byte, 50<<10)))
		}
		check(t, c.Shutdown())
		check(t, s.rt.Shutdown())
		stacks := make([]byte, 1<<20)
		stacks = stacks[:runtime.Stack(stacks, true)]
		for line := range strings.Lines(string(stacks)) {
			if strings.Contains(line, "localtransport.") {
				t.Fatalf("leaked goroutine: %s", line)
			}
		}
	}
}

// MaxConnectionsPerPeer applies per process over a socket, and closing a link frees its slot.
func TestConnectionLimitPerProcess(t *testing.T) {
	rig := newRig(t)
	rig.over = overSystem
	s := rig.server(Options{MaxConnectionsPerPeer: 2})
	one, two := rig.runtime(Options{}).Peer(ClientTLS{}), rig.runtime(Options{}).Peer(ClientTLS{})
	connect(t, one, s.url("/x"))
	connect(t, two, s.url("/x"))
	err := rig.runtime(Options{}).Peer(ClientTLS{}).Connect(t.Context(), s.url("/x"))
	wantErr(t, err, ErrLimitExceeded)
	check(t, one.Close())
	for ctx := deadline(t); s.binding.Connections() > 1 && ctx.Err() == nil; {
		yield()
	}
	connect(t, rig.runtime(Options{}).Peer(ClientTLS{}), s.url("/x"))
}

// A peer that requests reports but never accepts them ties up only a bounded number of writers.
func TestUnacceptedReportsAreBounded(t *testing.T) {
	rig := newRig(t)
	rig.over = overSystem
	const limit = 4
	s := rig.server(Options{Limits: Limits{MaxConcurrentUniStreams: limit}})
	pull := must1(s.Puller("/p"))(t)
	bare := rig.dialSystem(s, localtransport.Config{MaxParked: -1})
	t.Cleanup(func() { bare.Close(0, "") })
	greet(t, bare, plainHello())
	for i := range uint64(10 * limit) {
		d := wire.Data{Endpoint: message.NonZero("/p"), Report: wire.Some(wire.Report{
			ID:     i + 1,
			Levels: []Level{LevelProcessed},
		})}
		sendUni(t, bare, must1(wire.AppendData(nil, &d, wire.DefaultMaxHeaderBytes))(t), true)
		in := must1(pull.Recv(deadline(t)))(t)
		collect(t, in)
		in.Reporter().Report(LevelProcessed, 0)
		in.Reporter().Finish()
		if h := s.rt.host.Snapshot()[0].Usage(); h.Writing != min(int(i)+1, limit) || h.Writing+h.Queued != int(i)+1 {
			t.Fatalf("%d reports are being written and %d are queued after %d transfers", h.Writing, h.Queued, i+1)
		}
	}
	c := s.rt.host.Snapshot()[0]
	bare.Close(0, "")
	left := func() int {
		h := c.Usage()
		return h.Writing + h.Queued
	}
	for ctx := deadline(t); left() > 0 && ctx.Err() == nil; {
		yield()
	}
	if n := left(); n != 0 {
		t.Errorf("%d reports remain after the link closed", n)
	}
}

// An in-process link is redialled as soon as the bus has a listener, regardless of the backoff.
func TestInprocWaitsForTheBus(t *testing.T) {
	rig := inprocRig(t)
	s := rig.server(Options{})
	pull := must1(s.Puller("/p"))(t)
	push := rig.runtime(Options{Reconnect: ReconnectPolicy{
		Initial: 24 * time.Hour,
		Max:     24 * time.Hour,
	}}).Pusher(ClientTLS{})
	connect(t, push, s.url("/p"))
	events := push.Events()
	bus := s.binding.Addr().String()
	check(t, s.binding.Close())
	for _, want := range []PeerEvent{Lost{}, Retrying{}} {
		if got := must1(events.Next(deadline(t)))(t); fmt.Sprintf("%T", got) != fmt.Sprintf("%T", want) {
			t.Errorf("got %T, want %T", got, want)
		}
	}
	must1(s.BindInproc(bus))(t)
	check(t, push.Send(t.Context(), Meta{}, []byte("again")))
	if got := collect(t, must1(pull.Recv(deadline(t)))(t)); got != "again" {
		t.Errorf("got %q", got)
	}
}
