package weida_test

import (
	"bytes"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/test/simnet"
	"github.com/weir-agent/weir/weida"
)

// laggingSocket is that of an overloaded server, which is late with what it sends.
type laggingSocket struct {
	net.PacketConn
	// The lags are durations. A server answers handshakes sooner if its links have packets queued.
	lag, handshakeLag atomic.Int64
	handshakes        atomic.Int64 // packets
}

func (s *laggingSocket) WriteTo(p []byte, to net.Addr) (int, error) {
	lag := s.lag.Load()
	if isHandshake := p[0]&0x80 != 0; isHandshake {
		s.handshakes.Add(1)
		lag = s.handshakeLag.Load()
	}
	packet := bytes.Clone(p)
	time.AfterFunc(time.Duration(lag), func() { _, _ = s.PacketConn.WriteTo(packet, to) })
	return len(p), nil
}

// slowRig is a server that answers when told to, and a client with rare keep-alives, as an edge is.
type slowRig struct {
	*testing.T
	network *simnet.Network
	socket  *laggingSocket
	binding *weida.Binding
	replier *weida.Replier
	client  *weida.Requester
}

func withSlowRig(t *testing.T, test func(r *slowRig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &slowRig{T: t, network: simnet.New(7, simnet.Conditions{Delay: time.Millisecond})}
		r.socket = &laggingSocket{PacketConn: r.network.Listen()}
		l := clientOn(t, r.network, weida.Options{}).Listener()
		var err error
		r.replier, err = l.Replier("/slow")
		r.must(err)
		r.binding, err = l.BindPacketConn(r.socket, weida.ServerTLS{Identity: identity(t)})
		r.must(err)
		edge := weida.Options{Limits: weida.Limits{KeepAlive: 10 * time.Second}}
		r.client = clientOn(t, r.network, edge).Requester(weida.ClientTLS{})
		r.must(r.client.Connect(t.Context(), r.binding.URL("/slow")))
		time.Sleep(time.Second)
		test(r)
	})
}

func (r *slowRig) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

// exchange makes a request, which the server answers once meanwhile has returned.
func (r *slowRig) exchange(meanwhile func()) error {
	outcome := make(chan error, 1)
	go func() {
		in, err := r.client.Request(r.Context(), weida.Meta{}, nil)
		if err == nil {
			_, err = in.Collect(0)
		}
		outcome <- err
	}()
	in, err := r.replier.Accept(r.Context())
	r.must(err)
	meanwhile()
	return errors.Join(in.Respond(r.Context(), weida.Meta{}, nil), <-outcome)
}

// lagFor delays the packets that the server sends during lag by that much, and waits until they have arrived.
func (r *slowRig) lagFor(lag, handshakeLag time.Duration) {
	r.socket.lag.Store(int64(lag))
	r.socket.handshakeLag.Store(int64(handshakeLag))
	time.Sleep(lag)
	r.socket.lag.Store(0)
	r.socket.handshakeLag.Store(0)
	time.Sleep(lag)
}

// forgetLag makes enough quick requests for the estimate of the round trip to recover.
func (r *slowRig) forgetLag() {
	for range 50 {
		r.must(r.exchange(func() {}))
	}
	time.Sleep(time.Second)
}

func TestWaitingForAReplyTakesFewDatagrams(t *testing.T) {
	withSlowRig(t, func(r *slowRig) {
		const seconds = 30
		before := r.network.Stats().Sent
		r.must(r.exchange(func() { time.Sleep(seconds * time.Second) }))
		if sent := r.network.Stats().Sent - before; sent > seconds {
			r.Errorf("%d datagrams in %d s", sent, seconds)
		}
	})
}

func TestASlowServerKeepsItsLink(t *testing.T) {
	t.Run("it answers a handshake first", func(t *testing.T) {
		withSlowRig(t, func(r *slowRig) {
			r.must(r.exchange(func() { r.lagFor(4*time.Second, 700*time.Millisecond) }))
		})
	})
	t.Run("the client has an idle link to it", func(t *testing.T) {
		withSlowRig(t, func(r *slowRig) {
			r.must(r.exchange(func() {
				r.must(r.client.Connect(r.Context(), r.binding.URL("/other")))
				time.Sleep(100 * time.Millisecond)
				r.lagFor(3*time.Second, 3*time.Second)
			}))
		})
	})
}

func TestAServerThatWasSlowGetsNoMoreHandshakes(t *testing.T) {
	withSlowRig(t, func(r *slowRig) {
		for round := range 5 {
			r.socket.handshakes.Store(0)
			r.must(r.exchange(func() { r.lagFor(3*time.Second, 3*time.Second) }))
			r.forgetLag()
			if n := r.socket.handshakes.Load(); round > 1 && n > 0 { // the first handshake lingers into round 1
				r.Fatalf("round %d: the server sent %d handshake packets", round, n)
			}
		}
	})
}

func TestFailoverFromAServerThatDiesWithARequest(t *testing.T) {
	for name, c := range map[string]struct {
		earlier      func(r *slowRig)
		wait, within time.Duration
	}{
		"under ordinary traffic": {func(*slowRig) {}, 100 * time.Millisecond, 2500 * time.Millisecond},
		"during a long wait":     {func(*slowRig) {}, time.Minute, 8 * time.Second},
		"soon after a pause": {func(r *slowRig) {
			r.lagFor(3*time.Second, 3*time.Second)
		}, 100 * time.Millisecond, 2500 * time.Millisecond},
		"soon after an overload": {func(r *slowRig) {
			for range 3 {
				r.lagFor(3*time.Second, 3*time.Second)
			}
		}, 100 * time.Millisecond, 2500 * time.Millisecond},
		"after it has recovered from an overload": {func(r *slowRig) {
			r.lagFor(3*time.Second, 3*time.Second)
			time.Sleep(time.Minute)
		}, 100 * time.Millisecond, 2500 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			withSlowRig(t, func(r *slowRig) {
				r.must(r.exchange(func() { c.earlier(r) }))
				r.forgetLag()
				other := startServer(r.T, r.network, identity(r.T))
				defer other.shutdown()
				var died time.Time
				err := r.exchange(func() {
					r.must(r.client.Connect(r.Context(), other.host.url(echoPath)))
					time.Sleep(c.wait)
					r.socket.lag.Store(int64(time.Hour))
					r.socket.handshakeLag.Store(int64(time.Hour))
					died = time.Now()
				})
				r.Logf("the request ended after %v", time.Since(died))
				if err == nil || time.Since(died) > c.within {
					r.Errorf("got %v, want a failure within %v", err, c.within)
				}
			})
		})
	}
}
