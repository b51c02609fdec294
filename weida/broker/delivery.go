package broker

import (
	"context"
	"errors"
	"slices"

	"github.com/weir-agent/weir/weida"
)

var errMayNotConsume = errors.New("this key or user may not consume from the queue: add it to the queue's " +
	"consume setting")

// consumer is a link with subscriptions to a queue. Each has its own writer goroutine, so a slow
// consumer does not delay the others. Its backlog is limited to Config.MaxUnsettled per
// subscription.
type consumer struct {
	id     ConsumerID
	link   *weida.Consumer
	wake   chan struct{} // capacity 1; signals that queue may be non-empty
	cancel context.CancelFunc

	// Guarded by queueServer.mu.
	queue   []Delivery
	watched map[*weida.Cursors]*sent // deliveries awaiting a report
}

// sent is a delivery that has been opened.
type sent struct {
	Delivery
	receipt *weida.Receipt // nil until the body is written; guarded by queueServer.mu
}

// handleSubscription applies a subscription event to the queue.
func (s *queueServer) handleSubscription(ctx context.Context, e *weida.SubscriptionEvent) {
	if e.Kind == weida.Subscribed && !s.consume(e.Consumer.Peer()) {
		s.logDenied(e.Consumer.Peer(), "consume")
		e.Consumer.Refuse(errMayNotConsume.Error())
		return
	}
	var refused error
	defer func() {
		if refused != nil {
			s.log.Warn("subscription refused", "peer", e.Consumer.Peer().String(), "filter", e.Filter,
				"error", refused)
			e.Consumer.Refuse(refused.Error())
		}
	}()
	s.update(func(q *Queue) {
		c := s.consumerLocked(ctx, e.Consumer)
		key := Key{Consumer: c.id, Filter: e.Filter}
		switch e.Kind {
		case weida.Subscribed:
			refused = q.Subscribe(key)
		case weida.Granted:
			q.Grant(key, e.Limit)
		case weida.Unsubscribed:
			s.releaseLocked(c, func(k Key) bool { return k == key })
			q.Unsubscribe(key)
			c.unwatchLocked(e.Filter)
		case weida.ConsumerGone:
			s.releaseLocked(c, func(k Key) bool { return k.Consumer == c.id })
			q.Close(c.id)
			c.cancel()
			delete(s.consumers, e.Consumer)
			delete(s.byID, c.id)
		}
	})
}

// consumerLocked returns the consumer for link, creating it and starting its writer if necessary.
func (s *queueServer) consumerLocked(ctx context.Context, link *weida.Consumer) *consumer {
	c := s.consumers[link]
	if c != nil {
		return c
	}
	s.lastID++
	c = &consumer{id: s.lastID, link: link, wake: make(chan struct{}, 1), watched: map[*weida.Cursors]*sent{}}
	ctx, c.cancel = context.WithCancel(ctx)
	s.consumers[link], s.byID[c.id] = c, c
	s.work.Go(func() { s.writeLoop(ctx, c) })
	s.work.Go(func() { s.watchSilence(ctx, c) })
	return c
}

// watchSilence keeps new messages from c while it is silent, until ctx is canceled.
func (s *queueServer) watchSilence(ctx context.Context, c *consumer) {
	for was := false; ; {
		silent, changed := c.link.Silent()
		if silent != was {
			s.update(func(q *Queue) { q.setSilent(c.id, silent) })
			was = silent
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}

// gone reports whether the consumer's link has closed.
func (c *consumer) gone() bool {
	select {
	case <-c.link.Done():
		return true
	default:
		return false
	}
}

// releaseLocked decides the outcome of each delivery to subscriptions of c that are about to end.
func (s *queueServer) releaseLocked(c *consumer, match func(Key) bool) {
	s.settleReportedLocked(c, match)
	s.returnUnsentLocked(c, match)
	s.totals.Requeued += s.q.excuse(match, s.begunLocked(c, match))
}

// begunLocked returns the message that c is taken to have begun on, or 0 if there is none
// (docs/weida-protocol.md, "Attempts").
func (s *queueServer) begunLocked(c *consumer, match func(Key) bool) Seq {
	if s.forwarded { // the link is a node's, which returns the message that its consumer had begun on
		return 0
	}
	var oldest *weida.Cursors
	for cursors, d := range c.watched {
		if match(d.Key) && s.q.outstanding(d.Delivery) && (oldest == nil || cursors.ID() < oldest.ID()) {
			oldest = cursors
		}
	}
	d := c.watched[oldest]
	if d == nil || c.gone() && (d.receipt == nil || d.Attempt == 1 && !d.receipt.Arrived()) {
		return 0
	}
	return d.Seq
}

// unwatchLocked stops waiting for reports on the deliveries of an ended subscription. The messages
// have been requeued, and a consumer that keeps resubscribing must not accumulate watchers. A
// report that has already started is read to its end.
func (c *consumer) unwatchLocked(filter string) {
	for cursors, d := range c.watched {
		if d.Key.Filter == filter {
			_ = cursors.Close() // it always returns nil
		}
	}
}

// settleReportedLocked settles the deliveries already reported as processed, which watch may not
// have seen yet. It runs before the end of a subscription requeues the rest.
func (s *queueServer) settleReportedLocked(c *consumer, match func(Key) bool) {
	for cursors, d := range c.watched {
		if n, ok := cursors.Offset(weida.LevelProcessed); ok && n >= uint64(d.Message.size()) && match(d.Key) {
			s.settleLocked(d.Delivery)
		}
	}
}

// settleLocked removes a processed message from the queue. It is idempotent.
func (s *queueServer) settleLocked(d Delivery) {
	if s.q.Settle(d.Seq) {
		s.totals.Settled++
		s.relayLocked(d.Seq, true, uint64(d.Message.size()))
	}
}

// returnUnsentLocked returns unsent deliveries to the queue without counting an attempt.
func (s *queueServer) returnUnsentLocked(c *consumer, match func(Key) bool) {
	var back []Delivery
	c.queue = slices.DeleteFunc(c.queue, func(d Delivery) bool {
		if match(d.Key) {
			back = append(back, d)
			return true
		}
		return false
	})
	for _, d := range back {
		s.q.Failed(d.Seq, d.Attempt)
	}
}

// enqueueLocked passes a delivery to its consumer's writer.
func (s *queueServer) enqueueLocked(d Delivery) {
	c := s.byID[d.Key.Consumer]
	if c == nil { // the consumer is gone and the message has been requeued
		return
	}
	c.queue = append(c.queue, d)
	notify(c.wake)
}

// writeLoop writes a consumer's deliveries until ctx is canceled.
func (s *queueServer) writeLoop(ctx context.Context, c *consumer) {
	// Remaining deliveries are requeued when their subscriptions end. They must not be sent: if
	// another broker owns the queue by now, their attempts were not stored.
	var bodies bodyReader
	for ctx.Err() == nil {
		s.mu.Lock()
		var d Delivery
		ok := len(c.queue) > 0
		if ok {
			d = c.queue[0]
			c.queue[0] = Delivery{}
			c.queue = c.queue[1:]
		}
		s.mu.Unlock()
		if ok {
			s.deliver(ctx, c, d, &bodies)
			continue
		}
		bodies = nil
		select {
		case <-c.wake:
		case <-ctx.Done():
			return
		}
	}
}

// deliver writes one delivery and starts watching for its report.
func (s *queueServer) deliver(ctx context.Context, c *consumer, d Delivery, bodies *bodyReader) {
	m, err := bodies.whole(ctx, s, d)
	if errors.Is(err, errNotStored) {
		s.update(func(q *Queue) { s.discardLocked(d) })
		return
	}
	var t *weida.OutgoingTransfer
	if err == nil {
		t, err = openTransfer(ctx, c.link, m, d.Attempt)
	}
	var receipt *weida.Receipt
	d.Message = d.Message.withoutBody() // the report may take long
	watched := &sent{Delivery: d}
	if err == nil {
		s.mu.Lock()
		c.watched[t.Cursors()] = watched // register before the consumer can report
		s.mu.Unlock()
		receipt, err = writeBody(t, m.Body)
	}
	if err != nil {
		s.log.Debug("a delivery could not be written", "peer", c.link.Peer().String(), "error", err)
		s.update(func(q *Queue) {
			if t != nil {
				delete(c.watched, t.Cursors())
			}
			s.writeFailedLocked(q, d, err)
		})
		return
	}
	s.update(func(q *Queue) {
		s.totals.Delivered++
		watched.receipt = receipt
		if _, subscribed := q.Delivered(d.Key); !subscribed && s.byID[c.id] != nil {
			c.unwatchLocked(d.Key.Filter) // the subscription ended during the write
		}
		q.written(d)
	})
	s.work.Go(func() { s.watch(ctx, c, d, t.Cursors()) })
}

// writeFailedLocked requeues a delivery that could not be sent. If the consumer
// refused it midway, it counts as an attempt, so that a message that is always refused is
// eventually dead-lettered. It is also redelivered immediately, because the queue may never see
// another event.
func (s *queueServer) writeFailedLocked(q *Queue, d Delivery, err error) {
	if !errors.Is(err, weida.ErrRejected) {
		q.Failed(d.Seq, d.Attempt)
	} else if q.Requeue(d.Seq, d.Attempt) {
		s.totals.Requeued++
	}
}

// openTransfer opens a transfer to a consumer and requests a Processed report.
func openTransfer(ctx context.Context, link *weida.Consumer, m *Message, attempt uint64) (
	*weida.OutgoingTransfer, error,
) {
	meta := weida.Meta{
		ContentType: m.ContentType, ContentLen: uint64(len(m.Body)), Topic: m.Topic,
		Report: weida.ReportOrder{Levels: []weida.Level{weida.LevelProcessed}}, DeliveryAttempt: attempt,
	}
	if trace, err := weida.ParseTraceparent(m.TraceParent); err == nil {
		trace.State = m.TraceState
		meta.Trace = trace
	}
	if m.ID != (ID{}) {
		meta.Extensions = []weida.Extension{{Key: RecordIDExtension, Value: string(m.ID[:])}}
	}
	return link.Open(ctx, meta)
}

// writeBody writes the message body and finishes the transfer.
func writeBody(t *weida.OutgoingTransfer, body []byte) (*weida.Receipt, error) {
	defer t.Cancel()
	_, err := t.Write(body)
	if err == nil {
		var receipt *weida.Receipt
		if receipt, err = t.Finish(); err == nil {
			receipt.Discard()
			return receipt, nil
		}
	}
	_ = t.Cursors().Close() // it always returns nil
	return nil, err
}

// watch settles a delivery when the consumer reports the whole body as Processed. If the consumer
// ends the report first, the message is requeued, even if it was partly processed.
func (s *queueServer) watch(ctx context.Context, c *consumer, d Delivery, cursors *weida.Cursors) {
	defer func() { _ = cursors.Close() }() // it always returns nil
	err := cursors.Wait(ctx, weida.LevelProcessed, uint64(d.Message.size()))
	if err != nil && (ctx.Err() != nil || c.gone()) {
		return // releaseLocked or EndRetire requeues it
	}
	s.update(func(q *Queue) {
		delete(c.watched, cursors)
		if err == nil {
			s.settleLocked(d)
		} else if q.Requeue(d.Seq, d.Attempt) {
			s.totals.Requeued++
		}
	})
}
