package queue

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/weir-agent/weir/weida"
)

var errNotAQueue = errors.New("consume: a message cannot be acknowledged; check that the address names a queue")

// subscription consumes from one address, and keeps its credit topped up.
type subscription struct {
	consumer   *Consumer
	subscriber *weida.Subscriber
	inProgress atomic.Int64 // deliveries that the application has taken and not answered

	mu                       sync.Mutex
	received, ended, granted uint64 // totals over all connections
}

// start prepares the subscription for its first connection.
func (s *subscription) start() error {
	if err := s.subscriber.Subscribe(s.consumer.options.Filter); err != nil {
		return err
	}
	client := s.consumer.client
	events := s.subscriber.Events()
	client.tasks.Go(func() { s.watch(client.ctx, events) })
	client.tasks.Go(func() { s.receive(client.ctx) })
	return nil
}

// connect makes the first connection. From then on the subscriber redials, and carries the credit over.
func (s *subscription) connect(ctx context.Context, address string) error {
	if err := s.subscriber.Connect(ctx, address); err != nil {
		return err
	}
	s.count(0, 0)
	return nil
}

// count adds to the totals and grants the credit that is due. To save frames, it waits until that is half
// of the window, unless the queue has none left.
func (s *subscription) count(received, ended uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.received += received
	s.ended += ended
	window := uint64(s.consumer.options.Credit)
	due := s.ended + window - s.granted
	exhausted := s.received >= s.granted
	if due > 0 && (exhausted || due >= window/2) {
		s.granted += due
		_ = s.subscriber.Grant(s.consumer.options.Filter, s.granted) // in an outage, it applies to the next link
	}
}

// watch tells the consumer if the address is no longer redialled.
func (s *subscription) watch(ctx context.Context, events *weida.Events) {
	for {
		event, err := events.Next(ctx)
		if ctx.Err() != nil {
			return
		}
		if gaveUp, ok := event.(weida.GaveUp); ok {
			err = fmt.Errorf("%s: %w", gaveUp.URL, gaveUp.Err)
		}
		if err != nil {
			s.consumer.abandon(err)
			return
		}
	}
}

// receive passes deliveries and refusals to the consumer. It reads one body ahead of the application.
func (s *subscription) receive(ctx context.Context) {
	for ctx.Err() == nil {
		transfer, err := s.subscriber.Recv(ctx)
		switch {
		case err == nil:
			s.count(1, 0)
			if !s.deliver(ctx, transfer) && ctx.Err() == nil {
				s.count(0, 1)
			}
		case errors.Is(err, weida.ErrRejected):
			s.offer(ctx, arrival{err: err}, nil)
		default:
			return // the consumer or its runtime is closed
		}
	}
}

// deliver reads a message, and reports whether the application has taken it.
func (s *subscription) deliver(ctx context.Context, transfer *weida.IncomingTransfer) bool {
	limit := s.consumer.options.MaxMessageBytes
	body, err := transfer.Collect(limit)
	reporter := transfer.Reporter()
	switch {
	case isClosed(transfer.Gone()):
		return false // the queue has taken it back
	case reporter == nil:
		s.offer(ctx, arrival{err: errNotAQueue}, nil)
		return false
	case errors.Is(err, weida.ErrLimitExceeded):
		reporter.Finish()
		err = fmt.Errorf("consume: a message exceeds MaxMessageBytes (%d) and was requeued: %w", limit, err)
		s.offer(ctx, arrival{err: err}, nil)
		return false
	case err != nil:
		reporter.Finish() // the queue has abandoned the transfer, and sends the message again
		return false
	}
	meta := transfer.Meta()
	d := &Delivery{
		Message: Message{Body: body, Topic: meta.Topic.Value, ContentType: meta.ContentType, Trace: meta.Trace},
		Attempt: meta.DeliveryAttempt, from: s, reporter: reporter, size: uint64(len(body)),
	}
	id, _ := meta.Extension(recordIDExtension)
	copy(d.ID[:], id)
	return s.offer(ctx, arrival{delivery: d}, transfer.Gone())
}

// offer reports whether the application has taken a before stale was closed.
func (s *subscription) offer(ctx context.Context, a arrival, stale <-chan struct{}) bool {
	select {
	case s.consumer.arrivals <- a:
		return true
	case <-stale:
		return false
	case <-ctx.Done():
		return false
	}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// close disconnects, and tells the queue whether a message was being processed (docs/weida/protocol.md,
// "Attempts").
func (s *subscription) close() {
	if s.inProgress.Load() == 0 {
		s.subscriber.Release()
		return
	}
	_ = s.subscriber.Close() // it always returns nil
}
