package connectors

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weir-agent/weir/internal/base/beat"
	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/broker"
	"github.com/weir-agent/weir/weida/connector"
	"github.com/weir-agent/weir/weida/internal/foreign"
	"github.com/weir-agent/weir/weida/queue"
)

// The waits between attempts to store a message in a full queue.
const (
	firstRejectedDelay = 5 * time.Millisecond
	maxRejectedDelay   = 500 * time.Millisecond
	maxBusyDelay       = 2 * time.Second // the same for a server's queue
)

// convert applies the conversion policy and the size limit to a message in either direction.
func (c *Connector) convert(m *connector.Message) (*connector.Message, error) {
	if limit := c.Spec.MaxMessageBytes; limit > 0 && len(m.Body) > limit {
		return nil, fmt.Errorf("a message has %d bytes, and max_message_bytes is %d", len(m.Body), limit)
	}
	if c.Spec.Convert == ConvertBody {
		return &connector.Message{Body: m.Body}, nil
	}
	// A label that weida cannot carry would keep the message out of the queue forever.
	return &connector.Message{ID: m.ID, Topic: m.Topic, ContentType: foreign.Label(m.ContentType), Body: m.Body}, nil
}

// store returns nil once the queue has confirmed m. It waits while the queue rejects it.
func (c *Connector) store(ctx context.Context, to *weida.Requester, m *connector.Message) error {
	m, err := c.convert(m)
	if err != nil {
		return err
	}
	meta := weida.Meta{Topic: m.Topic, ContentType: m.ContentType, ContentLen: uint64(len(m.Body))}
	if c.Header != nil {
		meta = c.Header(m)
	} else if m.ID != [32]byte{} {
		meta.Extensions = []weida.Extension{{Key: broker.RecordIDExtension, Value: string(m.ID[:])}}
	}
	request := func() (*weida.IncomingTransfer, error) {
		c.inFlight.Begin()
		defer c.inFlight.End()
		return to.Request(ctx, meta, m.Body)
	}
	reply, err := request()
	degraded := false
	for delay := firstRejectedDelay; errors.Is(err, weida.ErrRejected); delay = min(2*delay, maxRejectedDelay) {
		if delay == maxRejectedDelay { // shorter waits are ordinary backpressure
			degraded = true
			c.setState(fmt.Errorf("the queue takes no messages: %w", err))
		}
		if !beat.Sleep(ctx, delay) {
			return ctx.Err()
		}
		reply, err = request()
	}
	if err == nil {
		_, err = reply.Collect(0)
	}
	if err != nil {
		return err
	}
	if level := reply.Meta().Achieved.Value; level < c.Level {
		return fmt.Errorf("the queue confirmed only %v", level)
	}
	if degraded {
		c.setState(nil)
	}
	c.Forwarded.Add(1)
	return nil
}

type drainOptions struct {
	window  int    // limits the messages that are taken and not settled
	inOrder bool   // send one message at a time
	ready   func() // if not nil, is called once the subscription is made
}

// drain consumes from the queue until an error occurs, and settles each message for which send returns
// nil. The queue takes the others back.
func (c *Connector) drain(ctx context.Context, o drainOptions, send handler) error {
	consumer, err := queue.DialConsumer(ctx, queue.ConsumerOptions{
		Runtime: c.Runtime, Credit: o.window,
		MaxMessageBytes: math.MaxInt, // the queue's max_bytes bounds it
	}, c.URL)
	if err != nil {
		return err
	}
	defer consumer.Release()
	if o.ready != nil {
		o.ready()
	}
	work, ctx := errgroup.WithContext(ctx)
	f := &forwarder{Connector: c, send: c.watched(send)}
	work.Go(func() error {
		for in, err := range consumer.Messages(ctx) {
			if err != nil {
				return err
			}
			if !o.inOrder {
				work.Go(func() error { return f.forward(ctx, in) })
			} else if err := f.forward(ctx, in); err != nil {
				return err
			}
		}
		return ctx.Err()
	})
	return work.Wait()
}
