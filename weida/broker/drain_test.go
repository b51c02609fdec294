package broker_test

import (
	"context"
	"path/filepath"
	"testing"
	"time"

	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/broker"
)

// Messages that a consumer settles just before it drains are not redelivered to a waiting consumer.
func TestSettlementsSurviveConsumerDrain(t *testing.T) {
	const rounds, share = 20, 100
	rt, err := weida.NewRuntime(weida.Options{})
	must(t, err)
	defer func() { must(t, rt.Shutdown()) }()
	l := rt.Listener()
	binding, err := l.BindUnix(filepath.Join(t.TempDir(), "s"))
	must(t, err)
	b, err := broker.New(l, oneQueue("/q", broker.Config{MaxUnsettled: share}))
	must(t, err)
	ctx, stop := context.WithCancel(t.Context())
	serveErr := make(chan error, 1)
	go func() { serveErr <- b.Serve(ctx) }()
	defer func() {
		stop()
		must(t, <-serveErr)
	}()
	url := binding.URL("/q")
	producer := rt.Requester(weida.ClientTLS{})
	must(t, producer.Connect(t.Context(), url))
	newConsumer := func() (*weida.Runtime, *weida.Subscriber) {
		own, err := weida.NewRuntime(weida.Options{})
		must(t, err)
		s := own.Subscriber(weida.ClientTLS{})
		must(t, s.Subscribe(""))
		must(t, s.Connect(t.Context(), url))
		return own, s
	}
	for range rounds {
		leaving, first := newConsumer()
		must(t, first.Grant("", share))
		for range share {
			reply, err := producer.Request(deadline(t), weida.Meta{}, []byte("x"))
			must(t, err)
			must(t, reply.Close())
		}
		var all []*weida.IncomingTransfer
		for range share {
			_, in := next(t, first)
			all = append(all, in)
		}
		staying, second := newConsumer()
		must(t, second.Grant("", share))
		for _, in := range all {
			settle(in)
		}
		_, err := leaving.Drain(20 * time.Second)
		must(t, err)
		reply, err := producer.Request(deadline(t), weida.Meta{}, []byte("last"))
		must(t, err)
		must(t, reply.Close())
		if got, in := next(t, second); got != "last/1" {
			t.Fatalf("got %s, which was settled, want last/1", got)
		} else {
			settle(in)
		}
		_, err = staying.Drain(20 * time.Second)
		must(t, err)
	}
}
