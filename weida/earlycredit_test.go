package weida_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/weir-agent/weir/weida"
)

func TestAQueueGetsTheCreditThatCameBeforeIt(t *testing.T) {
	withSlowRig(t, func(r *slowRig) {
		l := clientOn(r.T, r.network, weida.Options{}).Listener()
		binding, err := l.BindPacketConn(r.network.Listen(), weida.ServerTLS{Identity: identity(r.T)})
		r.must(err)
		consumer := clientOn(r.T, r.network, weida.Options{}).Subscriber(weida.ClientTLS{})
		r.must(consumer.Connect(r.Context(), binding.URL("/late")))
		for _, filter := range []string{"kept", "withdrawn"} {
			r.must(consumer.Subscribe(filter))
			for _, limit := range []uint64{3, 7} {
				r.must(consumer.Grant(filter, limit))
				time.Sleep(time.Second)
			}
		}
		consumer.Unsubscribe("withdrawn")
		time.Sleep(time.Second)

		shortLived, err := l.QueueAcceptor("/late", nil)
		r.must(err)
		time.Sleep(time.Second)
		r.must(shortLived.Close())
		queue, err := l.QueueAcceptor("/late", nil)
		r.must(err)
		ctx, cancel := context.WithTimeout(r.Context(), time.Second)
		defer cancel()
		var got []string
		for in, err := queue.Accept(ctx); err == nil; in, err = queue.Accept(ctx) {
			got = append(got, fmt.Sprint(in.Subscription.Filter, " ", in.Subscription.Limit))
		}
		if want := []string{"kept 0", "kept 7"}; !slices.Equal(got, want) {
			r.Errorf("the queue got %q, want %q", got, want)
		}
	})
}
