package queue_test

import (
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/deadlink"
	"github.com/weir-agent/weir/weida/linkgroup"
	"github.com/weir-agent/weir/weida/queue"
)

// narrowSocket drops the outgoing packets above a size.
type narrowSocket struct {
	net.PacketConn
	maxBytes atomic.Int64
}

func (s *narrowSocket) WriteTo(p []byte, to net.Addr) (int, error) {
	if int64(len(p)) > s.maxBytes.Load() {
		return len(p), nil
	}
	return s.PacketConn.WriteTo(p, to)
}

// narrowAddress gives the broker another address, on a path that the test can narrow or cut.
func (r *rig) narrowAddress(path string) (*narrowSocket, string) {
	socket := &narrowSocket{PacketConn: r.network.Listen()}
	socket.maxBytes.Store(1500)
	return socket, r.bind(socket).URL(path)
}

func (r *rig) wantConsumers(path string, n int) {
	r.Helper()
	if s, _ := r.broker.Stats(path); s.Consumers != n {
		r.Fatalf("%s has %d subscriptions, want %d", path, s.Consumers, n)
	}
}

func TestSeveralAddressesOfABrokerAreOneConsumer(t *testing.T) {
	simulate(t, func(r *rig) {
		r.fill("/q", "", 20)
		_, second := r.narrowAddress("/q")
		c, err := queue.DialConsumer(r.Context(), queue.ConsumerOptions{Runtime: r.clients, Credit: 4},
			r.binding.URL("/q"), second)
		r.must(err)
		defer c.Close()
		r.wantQueue("/q", 20, 4)
		r.wantConsumers("/q", 1)
	})
}

// The broker still has the old link, and the messages that it sent there.
func TestFailoverKeepsTheOrderAndTheCredit(t *testing.T) {
	simulate(t, func(r *rig) {
		r.fill("/once", "", 20)
		socket, first := r.narrowAddress("/once")
		rt, err := weida.NewRuntime(weida.Options{DialFrom: r.network.Listen()})
		r.must(err)
		defer rt.Shutdown()
		s := rt.Subscriber(weida.ClientTLS{})
		r.must(s.Subscribe(""))
		ctx := linkgroup.With(r.Context(), linkgroup.NewConsumer(linkgroup.NewCode())) // as weida sub does
		r.must(s.Connect(ctx, first))
		r.must(s.Connect(ctx, r.binding.URL("/once")))
		r.must(s.Grant("", 10))
		r.settle(s, 7)
		r.wantQueue("/once", 13, 3)

		socket.maxBytes.Store(0)
		r.wantQueue("/once", 13, 3)
		r.wantConsumers("/once", 1)
		for _, want := range []string{"7", "8", "9"} {
			in, err := s.Recv(r.briefly())
			r.must(err)
			if body, err := in.Collect(10); string(body) != want || in.Meta().DeliveryAttempt != 2 {
				t.Fatalf("got %q, %v, %+v, want the second delivery of %q", body, err, in.Meta(), want)
			}
			in.Settle(1)
		}
		r.wantQueue("/once", 10, 0)
		r.wantQueue("/dead", 0, 0)
	})
}

type logOutput struct {
	sync.Mutex
	text strings.Builder
}

func (o *logOutput) Write(p []byte) (int, error) {
	o.Lock()
	defer o.Unlock()
	return o.text.Write(p)
}

func (o *logOutput) String() string {
	o.Lock()
	defer o.Unlock()
	return o.text.String()
}

func TestAStalledConsumerLogsItAndReconnects(t *testing.T) {
	simulate(t, func(r *rig) {
		var output logOutput
		rt, err := weida.NewRuntime(weida.Options{
			DialFrom: r.network.Listen(), Log: deadlink.OnlyStalls(slog.New(slog.NewTextHandler(&output, nil))),
		})
		r.must(err)
		defer rt.Shutdown()
		socket, address := r.narrowAddress("/once")
		c, err := queue.DialConsumer(r.Context(), queue.ConsumerOptions{Runtime: rt}, address)
		r.must(err)
		defer c.Close()
		r.fill("/once", "", 1)
		r.next(c) // it is in progress during the stall, which must not cost its only attempt

		socket.maxBytes.Store(1000)
		_, err = r.producer("/once").Send(r.Context(), queue.Message{Body: make([]byte, 50_000)})
		r.must(err)
		time.Sleep(30 * time.Second) // the idle timeout
		if got := output.String(); strings.Count(got, "\n") != 1 || !strings.Contains(got, deadlink.Message) {
			t.Fatalf("the consumer has logged %q, want one line about the stall", got)
		}
		socket.maxBytes.Store(1500) // simulated links do not discover the MTU
		time.Sleep(quiet)
		r.next(c).Ack()
		r.next(c).Ack()
		r.wantQueue("/once", 0, 0)
		r.wantQueue("/dead", 0, 0)
	})
}
