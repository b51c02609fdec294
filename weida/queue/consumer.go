package queue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"sync"
	"sync/atomic"

	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/linkgroup"
)

const (
	defaultCredit          = 64
	defaultMaxMessageBytes = 16 << 20
)

// ConsumerOptions configures a Consumer. Zero fields select the defaults.
type ConsumerOptions struct {
	// TLS and Runtime are as in ProducerOptions.
	TLS     weida.ClientTLS
	Runtime *weida.Runtime
	// Filter selects topics, as for a weida.Subscriber. The default is all topics.
	Filter string
	// Credit is the prefetch limit: the number of messages from each broker or cluster that may be
	// unacknowledged at a time, 64 by default. The queue's max_unsettled also applies.
	Credit int
	// MaxMessageBytes limits the body of a message, 16 MiB by default.
	MaxMessageBytes int
}

// Consumer receives each message of a queue at least once. It is safe for concurrent use.
type Consumer struct {
	client        *client
	options       ConsumerOptions
	group         *linkgroup.Consumer
	subscriptions map[string]*subscription // by address
	arrivals      chan arrival

	abandoned atomic.Int64  // addresses that are no longer redialled
	failed    chan struct{} // closed once that is all of them
	failure   error         // set before failed is closed
}

// arrival is one step of the iteration: a delivery or an error.
type arrival struct {
	delivery *Delivery
	err      error
}

// DialConsumer subscribes to a queue at 1 to 64 addresses. It returns once one is connected, and fails if
// none can be reached. ctx limits only this call. The caller must close the consumer.
//
// Of the addresses of one broker or cluster, it uses one at a time, and fails over to the others. It consumes from
// all independent brokers at once.
func DialConsumer(ctx context.Context, o ConsumerOptions, addresses ...string) (*Consumer, error) {
	if o.Credit < 0 {
		return nil, fmt.Errorf("dial queue: Credit is %d; it must not be negative", o.Credit)
	}
	if o.MaxMessageBytes < 0 {
		return nil, fmt.Errorf("dial queue: MaxMessageBytes is %d; it must not be negative", o.MaxMessageBytes)
	}
	o.Credit = cmp.Or(o.Credit, defaultCredit)
	o.MaxMessageBytes = cmp.Or(o.MaxMessageBytes, defaultMaxMessageBytes)
	client, err := newClient(o.Runtime, addresses)
	if err != nil {
		return nil, err
	}
	c := &Consumer{
		client: client, options: o, subscriptions: make(map[string]*subscription),
		group: linkgroup.NewConsumer(linkgroup.NewCode()), arrivals: make(chan arrival), failed: make(chan struct{}),
	}
	for _, address := range client.addresses {
		s := &subscription{consumer: c, subscriber: client.runtime.Subscriber(o.TLS)}
		c.subscriptions[address] = s
		if err := s.start(); err != nil {
			return nil, errors.Join(err, c.Close())
		}
	}
	err = client.connectAny(ctx, func(ctx context.Context, address string) error {
		return c.subscriptions[address].connect(linkgroup.With(ctx, c.group), address)
	})
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// Messages yields deliveries until ctx is done or the consumer is closed, and waits through outages of the
// broker. Call Ack, Requeue or Reject on each. Several goroutines may range at once, and share the messages.
//
// It yields an error, with a nil delivery, in three cases:
//   - weida.ErrRejected: the queue does not exist or refuses this consumer. If the loop continues, the
//     consumer keeps trying.
//   - weida.ErrLimitExceeded: a message exceeds MaxMessageBytes and was requeued. The loop may continue.
//   - No address can be redialled, for example because the broker's key has changed. The loop then ends.
func (c *Consumer) Messages(ctx context.Context) iter.Seq2[*Delivery, error] {
	return func(yield func(*Delivery, error) bool) {
		for ctx.Err() == nil && c.client.ctx.Err() == nil {
			select {
			case next := <-c.arrivals:
				if next.delivery != nil {
					next.delivery.from.inProgress.Add(1)
				}
				if !yield(next.delivery, next.err) {
					return
				}
			case <-c.failed:
				yield(nil, c.failure)
				return
			case <-ctx.Done():
			case <-c.client.ctx.Done():
			}
		}
	}
}

// abandon records that an address is no longer redialled.
func (c *Consumer) abandon(reason error) {
	if c.abandoned.Add(1) == int64(len(c.client.addresses)) {
		c.failure = fmt.Errorf("consume: cannot reconnect: %w", reason)
		close(c.failed)
	}
}

// Close waits up to a second for the broker to read the acknowledgements, and disconnects. The queue takes
// the other messages back. If the caller has left deliveries unanswered, the oldest counts as a failed
// attempt; prefetched messages never do. Close is idempotent.
func (c *Consumer) Close() error { return c.close((*subscription).close) }

// Release is like Close, but no unanswered delivery counts as a failed attempt. Use it when the work stops
// for a reason other than its messages, such as a shutdown.
func (c *Consumer) Release() error {
	return c.close(func(s *subscription) { s.subscriber.Release() })
}

func (c *Consumer) close(disconnect func(*subscription)) error {
	c.group.Stop()
	return c.client.close(func() {
		var closing sync.WaitGroup
		for _, s := range c.subscriptions {
			closing.Go(func() { disconnect(s) })
		}
		closing.Wait()
	})
}
