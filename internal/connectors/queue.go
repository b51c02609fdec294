package connectors

import (
	"context"
	"errors"
	"fmt"
	"math"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/weir-agent/weir/internal/connectors/foreign"
	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/broker"
	"github.com/weir-agent/weir/weida/connector"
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
func (c *Connector) store(ctx context.Context, queue *weida.Requester, m *connector.Message) error {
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
	reply, err := queue.Request(ctx, meta, m.Body)
	degraded := false
	for delay := firstRejectedDelay; errors.Is(err, weida.ErrRejected); delay = min(2*delay, maxRejectedDelay) {
		if delay == maxRejectedDelay { // shorter waits are ordinary backpressure
			degraded = true
			c.setState(fmt.Errorf("the queue takes no messages: %w", err))
		}
		if !sleep(ctx, delay) {
			return ctx.Err()
		}
		reply, err = queue.Request(ctx, meta, m.Body)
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
	s := c.Runtime.Subscriber(weida.ClientTLS{})
	defer s.Release()
	events := s.Events()
	var mu sync.Mutex
	limit := uint64(0)
	grant := func(more int) error {
		mu.Lock()
		defer mu.Unlock()
		limit += uint64(more)
		return s.Grant("", limit)
	}
	err := s.Subscribe("")
	if err == nil {
		err = s.Connect(ctx, c.URL)
	}
	if err == nil {
		err = grant(o.window)
	}
	if err != nil {
		return err
	}
	if o.ready != nil {
		o.ready()
	}
	work, ctx := errgroup.WithContext(ctx)
	work.Go(func() error { // a new link would start without credit
		for {
			event, err := events.Next(ctx)
			if lost, ok := event.(weida.Lost); ok {
				return fmt.Errorf("the link to the queue: %w", lost.Err)
			} else if err != nil {
				return err
			}
		}
	})
	f := &forwarder{Connector: c, send: c.watched(send)}
	forward := func(in *weida.IncomingTransfer) error {
		if err := f.forward(ctx, in); err != nil {
			return err
		}
		return grant(1)
	}
	work.Go(func() error {
		for ctx.Err() == nil {
			in, err := s.Recv(ctx)
			if err != nil {
				return err
			}
			if !o.inOrder {
				work.Go(func() error { return forward(in) })
			} else if err := forward(in); err != nil {
				return err
			}
		}
		return ctx.Err()
	})
	return work.Wait()
}

func read(in *weida.IncomingTransfer) (*connector.Message, error) {
	body, err := in.Collect(math.MaxInt) // the queue's max_bytes bounds it
	meta := in.Meta()
	m := &connector.Message{Topic: meta.Topic.Value, ContentType: meta.ContentType, Body: body}
	id, _ := meta.Extension(broker.RecordIDExtension)
	copy(m.ID[:], id)
	return m, err
}
