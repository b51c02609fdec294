package queue_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/test/simnet"
	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/broker"
	"github.com/weir-agent/weir/weida/queue"
)

// quiet is simulated time in which all reconnects and deliveries finish.
const quiet = 10 * time.Second

// rig is a broker on a simulated network, in simulated time.
type rig struct {
	*testing.T
	network  *simnet.Network
	broker   *broker.Broker
	listener *weida.Listener
	identity *weida.Identity
	binding  *weida.Binding
	clients  *weida.Runtime
}

func simulate(t *testing.T, test func(r *rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{T: t, network: simnet.New(1, simnet.Conditions{Delay: time.Millisecond})}
		r.listener = r.runtime().Listener()
		r.clients = r.runtime()
		r.newKey()
		r.binding = r.bind(r.network.Listen())
		var err error
		r.broker, err = broker.New(r.listener, broker.Options{Queues: []broker.QueueOptions{
			{Path: "/q", DeadLetter: "/dead", Config: broker.Config{MaxAttempts: 100}},
			{Path: "/once", DeadLetter: "/dead", Config: broker.Config{MaxAttempts: 1}},
			{Path: "/dead"},
			{Path: "/small", Config: broker.Config{Bytes: 4096}},
			{Path: "/private", Publish: nobody, Consume: nobody},
		}})
		r.must(err)
		served := make(chan error)
		go func() { served <- r.broker.Serve(t.Context()) }()
		t.Cleanup(func() { r.must(<-served) })
		test(r)
	})
}

func nobody(weida.PeerIdentity) bool { return false }

func (r *rig) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r *rig) wantError(err, kind error, text string) {
	r.Helper()
	if err == nil || kind != nil && !errors.Is(err, kind) || !strings.Contains(err.Error(), text) {
		r.Fatalf("got the error %v, want %v with %q", err, kind, text)
	}
}

func (r *rig) runtime() *weida.Runtime {
	limits := weida.Limits{KeepAlive: quiet} // frequent pings would make simulated time expensive
	rt, err := weida.NewRuntime(weida.Options{DialFrom: r.network.Listen(), Limits: limits})
	r.must(err)
	r.Cleanup(func() { r.must(rt.Shutdown()) })
	return rt
}

func (r *rig) newKey() {
	var err error
	r.identity, err = weida.GenerateIdentity()
	r.must(err)
}

func (r *rig) bind(socket net.PacketConn) *weida.Binding {
	binding, err := r.listener.BindPacketConn(socket, weida.ServerTLS{Identity: r.identity})
	r.must(err)
	return binding
}

func (r *rig) down() {
	time.Sleep(quiet)
	r.must(r.binding.Close())
	time.Sleep(time.Second)
}

func (r *rig) up() {
	socket, err := r.network.ListenAt(r.binding.Addr())
	r.must(err)
	r.binding = r.bind(socket)
	time.Sleep(quiet)
}

func (r *rig) reconnect() {
	r.down()
	r.up()
}

func (r *rig) producer(path string) *queue.Producer {
	p, err := queue.DialProducer(r.Context(), queue.ProducerOptions{Runtime: r.clients}, r.binding.URL(path))
	r.must(err)
	r.Cleanup(func() { r.must(p.Close()) })
	return p
}

// fill sends n messages, whose bodies count from 0.
func (r *rig) fill(path, topic string, n int) {
	p := r.producer(path)
	for i := range n {
		_, err := p.Send(r.Context(), queue.Message{Topic: topic, Body: fmt.Append(nil, i)})
		r.must(err)
	}
	r.must(p.Close())
}

func (r *rig) consumer(path string, o queue.ConsumerOptions) *queue.Consumer {
	o.Runtime = r.clients
	c, err := queue.DialConsumer(r.Context(), o, r.binding.URL(path))
	r.must(err)
	r.Cleanup(func() { r.must(c.Close()) })
	return c
}

func (r *rig) briefly() context.Context {
	ctx, cancel := context.WithTimeout(r.Context(), quiet)
	r.Cleanup(cancel)
	return ctx
}

func (r *rig) try(c *queue.Consumer) (*queue.Delivery, error) {
	for d, err := range c.Messages(r.briefly()) {
		return d, err
	}
	return nil, errors.New("nothing arrived")
}

func (r *rig) next(c *queue.Consumer) *queue.Delivery {
	r.Helper()
	d, err := r.try(c)
	r.must(err)
	return d
}

func (r *rig) wantQueue(path string, messages, unsettled int) {
	r.Helper()
	time.Sleep(quiet)
	if s, _ := r.broker.Stats(path); s.Messages != messages || s.Unsettled != unsettled {
		r.Fatalf("%s has %d messages, %d unsettled; want %d, %d", path, s.Messages, s.Unsettled, messages, unsettled)
	}
}
