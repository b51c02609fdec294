package queue_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/simnet"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/queue"
)

func TestAMessageArrivesWholeAndOnce(t *testing.T) {
	simulate(t, func(r *rig) {
		r.fill("/q", "other", 1)
		m := queue.Message{Body: []byte("body"), ID: [32]byte{1}, Topic: "a.b", ContentType: "text/plain"}
		m.Trace = weida.NewTrace()
		m.Trace.State = "\xff"
		if _, err := r.producer("/q").Send(r.Context(), m); err == nil || !strings.Contains(err.Error(), "Trace.State") {
			r.Fatalf("an invalid state: got %v", err)
		}
		m.Trace.State = "vendor=1"
		for range 2 {
			if level, err := r.producer("/q").Send(r.Context(), m); err != nil || level != weida.LevelAccepted {
				r.Fatal(level, err)
			}
		}
		d := r.next(r.consumer("/q", queue.ConsumerOptions{Filter: "a.*"}))
		if !reflect.DeepEqual(d.Message, m) || d.Attempt != 1 {
			r.Fatalf("got %+v", d)
		}
		d.Body = nil
		d.Ack()
		r.wantQueue("/q", 1, 0)
	})
}

func TestRequeueAndReject(t *testing.T) {
	simulate(t, func(r *rig) {
		r.fill("/q", "", 1)
		c := r.consumer("/q", queue.ConsumerOptions{Credit: 1})
		first := r.next(c)
		first.Requeue()
		first.Ack() // only the first answer counts
		second := r.next(c)
		if second.Attempt != 2 {
			r.Fatalf("got attempt %d", second.Attempt)
		}
		second.Reject()
		r.must(c.Close())
		r.wantQueue("/q", 0, 0)

		dead := r.consumer("/dead", queue.ConsumerOptions{})
		r.next(dead).Reject() // this queue has no dead-letter queue, so it keeps the message
		if d := r.next(dead); d.ID != first.ID {
			r.Fatalf("got %+v", d)
		}
	})
}

func TestCreditBoundsTheUnansweredMessages(t *testing.T) {
	simulate(t, func(r *rig) {
		r.fill("/q", "", 30)
		c := r.consumer("/q", queue.ConsumerOptions{Credit: 4})
		for range 10 {
			r.next(c).Ack()
		}
		r.wantQueue("/q", 20, 4)
		held := []*queue.Delivery{r.next(c), r.next(c), r.next(c), r.next(c)}
		r.reconnect()
		r.wantQueue("/q", 20, 0)
		held[0].Ack() // too late for its message, but it frees credit
		held[0].Ack()
		r.wantQueue("/q", 20, 1)
	})
}

func TestCloseChargesOnlyAnUnansweredMessage(t *testing.T) {
	simulate(t, func(r *rig) {
		r.fill("/once", "", 5)
		c := r.consumer("/once", queue.ConsumerOptions{})
		r.next(c).Ack()
		r.wantQueue("/once", 4, 4)
		r.must(c.Close())
		r.wantQueue("/dead", 0, 0)

		c = r.consumer("/once", queue.ConsumerOptions{})
		r.next(c)
		r.must(c.Release())
		r.wantQueue("/dead", 0, 0)

		c = r.consumer("/once", queue.ConsumerOptions{})
		r.next(c)
		r.must(c.Close())
		r.wantQueue("/dead", 1, 0)
	})
}

// QUIC delays its acknowledgement of a packet, so the connection can close before the queue has a receipt.
func TestCloseChargesAMessageThatHasJustArrived(t *testing.T) {
	simulate(t, func(r *rig) {
		for letters := 1; letters <= 10; letters++ {
			c := r.consumer("/once", queue.ConsumerOptions{})
			r.wantQueue("/once", 0, 0)
			var sending sync.WaitGroup
			sending.Go(func() { r.fill("/once", "", 1) })
			r.next(c)
			r.must(c.Close())
			sending.Wait()
			r.wantQueue("/dead", letters, 0)
		}
	})
}

// A cluster node consumes from a queue's owner without receipts.
func TestCloseWaitsForItsAcknowledgementsWithoutReceipts(t *testing.T) {
	simulate(t, func(r *rig) {
		r.fill("/q", "", 1)
		rt, err := weida.NewRuntime(weida.Options{DialFrom: r.network.Listen(), Limits: weida.Limits{NoReceipts: true}})
		r.must(err)
		defer rt.Shutdown()
		r.clients = rt
		c := r.consumer("/q", queue.ConsumerOptions{})
		job := r.next(c)

		r.network.Set(simnet.Conditions{Cut: true})
		time.AfterFunc(200*time.Millisecond, func() { r.network.Set(simnet.Conditions{Delay: time.Millisecond}) })
		job.Ack()
		r.must(c.Close())
		r.wantQueue("/q", 0, 0)
	})
}

func TestASenderWithoutReceiptsDoesNotWaitForItsReader(t *testing.T) {
	simulate(t, func(r *rig) {
		puller, err := r.listener.Puller("/unread")
		r.must(err)
		defer puller.Close()
		rt, err := weida.NewRuntime(weida.Options{DialFrom: r.network.Listen(), Limits: weida.Limits{NoReceipts: true}})
		r.must(err)
		pusher := rt.Pusher(weida.ClientTLS{})
		r.must(pusher.Connect(r.Context(), r.binding.URL("/unread")))
		r.must(pusher.Send(r.Context(), weida.Meta{}, []byte("x")))

		began := time.Now() // simulated time
		drained, err := rt.Drain(quiet)
		r.must(err)
		if took := time.Since(began); took >= quiet || drained.Outstanding != 0 {
			t.Errorf("the drain took %v, and left %+v", took, drained)
		}
	})
}

func TestEveryMessageSurvivesOutages(t *testing.T) {
	for _, credit := range testtier.Size([]int{3}, []int{1, 3, 64}) {
		simulate(t, func(r *rig) {
			const messages = 100
			p := r.producer("/q")
			c := r.consumer("/q", queue.ConsumerOptions{Credit: credit})
			r.network.Set(simnet.Conditions{Delay: 20 * time.Millisecond})
			var seen sync.Map
			var work sync.WaitGroup
			for range 2 {
				go func() {
					for d, err := range c.Messages(r.Context()) {
						if err != nil {
							r.Error(err)
							return
						}
						seen.Store(d.Body[0], true)
						d.Ack()
					}
				}()
			}
			work.Go(func() {
				for i := range byte(messages) {
					if _, err := p.Send(r.Context(), queue.Message{Body: []byte{i}}); err != nil {
						r.Error(err)
					}
				}
			})
			random := rand.New(rand.NewPCG(1, uint64(credit)))
			for range 10 {
				time.Sleep(time.Duration(random.IntN(1000)) * time.Millisecond)
				r.must(r.binding.Close())
				socket, err := r.network.ListenAt(r.binding.Addr())
				r.must(err)
				r.binding = r.bind(socket)
			}
			work.Wait()
			time.Sleep(time.Minute)
			r.wantQueue("/q", 0, 0)
			for i := range byte(messages) {
				if _, ok := seen.Load(i); !ok {
					r.Errorf("credit %d: message %d is lost", credit, i)
				}
			}
			if s, _ := r.broker.Stats("/q"); s.Admitted != messages {
				r.Errorf("credit %d: the queue stored %d messages", credit, s.Admitted)
			}
		})
	}
}

func TestAnAddressThatWasDownTakesOver(t *testing.T) {
	simulate(t, func(r *rig) {
		other := r.bind(r.network.Listen())
		addresses := []string{r.binding.URL("/q"), other.URL("/q")}
		r.down()
		p, err := queue.DialProducer(r.Context(), queue.ProducerOptions{Runtime: r.clients}, addresses...)
		r.must(err)
		defer p.Close()
		c, err := queue.DialConsumer(r.Context(), queue.ConsumerOptions{Runtime: r.clients}, addresses...)
		r.must(err)
		defer c.Close()
		time.Sleep(2 * quiet)
		r.must(other.Close())
		r.up()
		_, err = p.Send(r.Context(), queue.Message{})
		r.must(err)
		r.next(c).Ack()
		r.wantQueue("/q", 0, 0)
	})
}

func TestSendSaysWhetherTheMessageMayBeQueued(t *testing.T) {
	simulate(t, func(r *rig) {
		m := queue.Message{Body: make([]byte, 3000)}
		wantRefused := func(p *queue.Producer, kind error, retried bool) {
			r.Helper()
			_, err := p.Send(r.Context(), m)
			r.wantError(err, kind, "")
			if !weida.IsDefinite(err) || errors.Is(err, context.DeadlineExceeded) != retried {
				r.Fatalf("got %v; want a definite failure, retried: %t", err, retried)
			}
		}
		r.network.Set(simnet.Conditions{}) // so that no deadline falls inside an attempt
		wantRefused(r.producer("/missing"), weida.ErrUnknownEndpoint, false)
		wantRefused(r.producer("/private"), weida.ErrRejected, false)

		p := r.producer("/small")
		_, err := p.Send(r.Context(), m)
		r.must(err)
		wantRefused(p, weida.ErrRejected, true)
		time.AfterFunc(quiet, r.next(r.consumer("/small", queue.ConsumerOptions{})).Ack)
		_, err = p.Send(r.Context(), m)
		r.must(err)

		r.network.Set(simnet.Conditions{Cut: true})
		_, err = p.Send(r.Context(), queue.Message{})
		r.wantError(err, weida.ErrIndeterminate, "")
		wantRefused(p, weida.ErrNotConnected, true)
		r.must(p.Close())
		wantRefused(p, weida.ErrClosed, false)
	})
}

func TestAnOrdinaryReplyIsNoConfirm(t *testing.T) {
	simulate(t, func(r *rig) {
		replier, err := r.listener.Replier("/echo")
		r.must(err)
		go replier.Serve(r.Context(), func(ctx context.Context, in *weida.IncomingRequest) error {
			return in.Respond(ctx, weida.Meta{}, nil)
		})
		_, err = r.producer("/echo").Send(r.Context(), queue.Message{})
		r.wantError(err, nil, "not a confirm")
	})
}

func TestAConsumerReportsWhyItGetsNothing(t *testing.T) {
	simulate(t, func(r *rig) {
		denied := r.consumer("/private", queue.ConsumerOptions{})
		_, err := r.try(denied)
		r.wantError(err, weida.ErrRejected, "may not consume")
		r.must(denied.Close())

		_, err = r.producer("/once").Send(r.Context(), queue.Message{Body: []byte("long")})
		r.must(err)
		r.fill("/once", "", 1)
		c := r.consumer("/once", queue.ConsumerOptions{Credit: 1, MaxMessageBytes: 3})
		_, err = r.try(c)
		r.wantError(err, weida.ErrLimitExceeded, "MaxMessageBytes (3)")
		r.next(c).Ack()
		r.wantQueue("/dead", 1, 0)

		r.newKey()
		r.reconnect()
		_, err = r.try(c)
		r.wantError(err, nil, "untrusted peer")
	})
}

func TestInvalidArgumentsAreExplained(t *testing.T) {
	simulate(t, func(r *rig) {
		_, err := r.producer("/q").Send(r.Context(), queue.Message{Topic: strings.Repeat("x", 257)})
		r.wantError(err, nil, "Topic must be")
		dial := func(o queue.ConsumerOptions, addresses ...string) error {
			o.Runtime = r.clients
			_, err := queue.DialConsumer(r.Context(), o, addresses...)
			return err
		}
		url := r.binding.URL("/q")
		r.wantError(dial(queue.ConsumerOptions{}), nil, "got 0 addresses")
		r.wantError(dial(queue.ConsumerOptions{}, url, "jobs"), weida.ErrInvalidAddress, `"jobs"`)
		r.wantError(dial(queue.ConsumerOptions{Credit: -1}, url), nil, "Credit is -1")
		r.wantError(dial(queue.ConsumerOptions{MaxMessageBytes: -1}, url), nil, "MaxMessageBytes is -1")
		r.wantError(dial(queue.ConsumerOptions{Filter: "#.a"}, url), weida.ErrInvalidFilter, "")
		r.down()
		r.wantError(dial(queue.ConsumerOptions{}, url), nil, "no answer")
	})
}
