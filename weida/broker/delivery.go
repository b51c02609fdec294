package broker

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/weir-agent/weir/internal/format/uplink"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/weida"
)

var errMayNotConsume = errors.New("this key or user may not consume from the queue: add it to the queue's " +
	"consume setting")

// consumer is a link with subscriptions to a queue. Each has its own writer goroutine, so a slow
// consumer does not delay the others. Its backlog is limited to Config.MaxUnsettled per
// subscription.
type consumer struct {
	id      ConsumerID
	link    *weida.Consumer
	group   uint64        // see weida.Consumer.Group
	wake    chan struct{} // capacity 1; signals that queue may be non-empty
	cancel  context.CancelFunc
	batches bool // it is a hub, and takes many messages in one transfer
	// reportsOwnStalls is the result of QueueOptions.ReportsOwnStalls.
	reportsOwnStalls bool

	// Guarded by queueServer.mu.
	queue    []Delivery
	watched  map[*weida.Cursors]*sent // deliveries awaiting a report
	replaced bool                     // the consumer has subscribed on a newer link
	// lastEnded is the id of its newest transfer with an outcome, and hasFailed is true if that was a failure.
	lastEnded uint64
	hasFailed bool

	// Also guarded by queueServer.mu: the link is not responding, or the consumer that a cluster node relays is not.
	linkSilent, relaySilent bool
}

func (c *consumer) silent() bool { return c.linkSilent || c.relaySilent }

// noteOutcomeLocked records how a transfer has ended. Reports may be read out of order.
func (c *consumer) noteOutcomeLocked(transfer *weida.Cursors, hasFailed bool) {
	if id := uint64(transfer.ID()); id >= c.lastEnded {
		c.lastEnded = id
		c.hasFailed = hasFailed
	}
}

// hasCrashedLocked reports whether a consumer that leaves has timed out, or has failed at its last delivery. wasAtWork
// is true if its departure has made a delivery fail.
func (c *consumer) hasCrashedLocked(wasAtWork bool) bool {
	if c.reportsOwnStalls || c.replaced {
		return false
	}
	// A consumer without a group may close a network link in the same way whether or not it is at work. On a socket,
	// it unsubscribes first.
	_, isLocal := c.link.Peer().LocalUser()
	closesClearly := c.group != 0
	return c.link.TimedOut() || c.hasFailed || wasAtWork && (closesClearly || isLocal)
}

// noteDepartureLocked follows the end of some subscriptions of c.
func (s *queueServer) noteDepartureLocked(c *consumer, wasAtWork bool) {
	if len(s.q.subs) == 0 {
		s.stages.consumers.lastHasLeft(c.hasCrashedLocked(wasAtWork), s.totals.Settled)
	}
}

// sent is a transfer that has been opened.
type sent struct {
	Delivery // the first of all
	all      []Delivery
	bytes    uint64         // of the transfer's body
	receipt  *weida.Receipt // nil until the body is written; guarded by queueServer.mu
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
		if c.replaced && e.Kind != weida.ConsumerGone {
			return
		}
		if s.forwarded && e.Filter == uplink.SilentFilter {
			c.relaySilent = e.Kind == weida.Subscribed
			q.setSilent(c.id, c.silent())
			return
		}
		key := Key{Consumer: c.id, Filter: e.Filter}
		switch e.Kind {
		case weida.Subscribed:
			s.replaceOlderLocked(c)
			refused = q.Subscribe(key)
			if c.batches {
				q.takesBatches(key)
			}
			if c.silent() {
				q.setSilent(c.id, true)
			}
		case weida.Granted:
			s.grantLocked(key, e.Limit)
		case weida.Unsubscribed:
			s.releaseLocked(c, func(k Key) bool { return k == key })
			q.Unsubscribe(key)
			s.noteDepartureLocked(c, false)
			c.unwatchLocked(e.Filter)
		case weida.ConsumerGone:
			wasAtWork := s.releaseLocked(c, func(k Key) bool { return k.Consumer == c.id })
			q.Close(c.id)
			s.noteDepartureLocked(c, wasAtWork)
			c.cancel()
			delete(s.consumers, e.Consumer)
			delete(s.byID, c.id)
		}
	})
}

// replaceOlderLocked ends the earlier links of a consumer that has reconnected or failed over. They would keep their
// messages until the idle timeout, and later messages would be delivered first. The consumer is alive, so none of
// them has failed.
func (s *queueServer) replaceOlderLocked(c *consumer) {
	if c.group == 0 {
		return
	}
	for _, old := range s.byID {
		if old.group != c.group || old.id >= c.id || old.replaced {
			continue
		}
		old.replaced = true
		s.releaseLocked(old, func(k Key) bool { return k.Consumer == old.id })
		s.q.Close(old.id)
		s.work.Go(func() { old.link.Disconnect("the consumer has subscribed on another connection") })
	}
}

// consumerLocked returns the consumer for link, creating it and starting its writer if necessary.
func (s *queueServer) consumerLocked(ctx context.Context, link *weida.Consumer) *consumer {
	c := s.consumers[link]
	if c != nil {
		return c
	}
	s.lastID++
	c = &consumer{id: s.lastID, link: link, wake: make(chan struct{}, 1), watched: map[*weida.Cursors]*sent{}}
	c.batches = link.Has(uplink.TakesDeliveries)
	c.group = link.Group()
	c.reportsOwnStalls = s.reportsOwnStalls != nil && s.reportsOwnStalls(link.Peer())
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
			s.update(func(q *Queue) {
				c.linkSilent = silent
				q.setSilent(c.id, c.silent())
			})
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

// releaseLocked decides the outcome of each delivery to subscriptions of c that are about to end. It reports
// whether c had begun on one, which thus has failed.
func (s *queueServer) releaseLocked(c *consumer, match func(Key) bool) (wasAtWork bool) {
	s.applyReportsLocked(c, match)
	s.returnUnsentLocked(c, match)
	begun := s.begunLocked(c, match)
	s.totals.Requeued += s.q.excuse(match, begun)
	return begun != 0
}

// begunLocked returns the message that c is taken to have begun on, or 0 if there is none
// (docs/weida/protocol.md, "Attempts").
func (s *queueServer) begunLocked(c *consumer, match func(Key) bool) Seq {
	if s.forwarded { // the link is a node's, which returns the message that its consumer had begun on
		return 0
	}
	if !c.link.Interrupted() || c.batches { // a hub only stores, so no message has killed it
		return 0
	}
	var oldest *weida.Cursors
	for cursors, d := range c.watched {
		if match(d.Key) && s.q.outstanding(d.Delivery) && (oldest == nil || cursors.ID() < oldest.ID()) {
			oldest = cursors
		}
	}
	d := c.watched[oldest]
	if d == nil {
		return 0
	}
	if c.link.Abandoned() {
		return d.Seq
	}
	if d.receipt == nil {
		return 0
	}
	neverSeen := d.Attempt == 1 && !d.receipt.Arrived()
	if neverSeen {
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

// applyReportsLocked applies the reports that have arrived, which watch may not have seen yet. It runs
// before the end of a subscription requeues the rest.
func (s *queueServer) applyReportsLocked(c *consumer, match func(Key) bool) {
	for cursors, d := range c.watched {
		if !match(d.Key) {
			continue
		}
		finished := cursors.Finished() // first, because the offset is final only then
		if n, ok := cursors.Offset(weida.LevelProcessed); ok && n >= d.bytes {
			s.settleLocked(d.all...)
			c.noteOutcomeLocked(cursors, false)
		} else if finished {
			s.unprocessedLocked(c, d, cursors)
		}
	}
}

// settleLocked removes processed messages from the queue. It is idempotent.
func (s *queueServer) settleLocked(all ...Delivery) {
	for _, d := range all {
		if s.q.Settle(d.Seq) {
			s.totals.Settled++
			s.relayLocked(d.Seq, true, uint64(d.Message.size()))
		}
	}
}

// unprocessedLocked ends a transfer whose report has ended without settling it. A rejection needs a
// dead-letter queue, since the broker never drops a message, and cannot say which message of a batch it means.
func (s *queueServer) unprocessedLocked(c *consumer, d *sent, report *weida.Cursors) {
	canReject := s.takeDeadLetter != nil && len(d.all) == 1
	if canReject && report.Rejected() {
		s.q.reject(d.Delivery)
		c.noteOutcomeLocked(report, false)
		return
	}
	if s.q.outstanding(d.Delivery) { // otherwise the queue has taken it back, as it does with a prefetched message
		c.noteOutcomeLocked(report, true)
	}
	s.returnedLocked(d.all)
}

// returnedLocked requeues the deliveries of a transfer that the consumer has given back.
func (s *queueServer) returnedLocked(all []Delivery) {
	if len(all) > 1 {
		s.totals.Requeued += s.q.returnBatch(all)
	} else if s.q.Requeue(all[0].Seq, all[0].Attempt) {
		s.totals.Requeued++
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
		taken := c.takeLocked()
		s.mu.Unlock()
		if len(taken) > 0 {
			s.deliver(ctx, c, taken, &bodies)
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

// deliver writes one transfer and starts watching for its report.
func (s *queueServer) deliver(ctx context.Context, c *consumer, all []Delivery, bodies *bodyReader) {
	all, messages, err := s.readBodies(ctx, all, bodies)
	if len(all) == 0 {
		return
	}
	d := &sent{Delivery: all[0], all: all}
	var t *weida.OutgoingTransfer
	var body []byte
	if err == nil {
		t, body, err = s.openTransfer(ctx, c, messages, d.Attempt)
		d.bytes = uint64(len(body))
	}
	var receipt *weida.Receipt
	if err == nil {
		s.mu.Lock()
		c.watched[t.Cursors()] = d // register before the consumer can report
		s.mu.Unlock()
		receipt, err = writeBody(t, body)
	}
	if err != nil {
		s.log.Debug("a delivery could not be written", "peer", c.link.Peer().String(), "error", err)
		s.update(func(*Queue) {
			if t != nil {
				delete(c.watched, t.Cursors())
			}
			s.writeFailedLocked(all, err)
		})
		return
	}
	s.update(func(q *Queue) {
		s.totals.Delivered += uint64(len(all))
		d.receipt = receipt
		if _, subscribed := q.Delivered(d.Key); !subscribed && s.byID[c.id] != nil {
			c.unwatchLocked(d.Key.Filter) // the subscription ended during the write
		}
		for _, one := range all {
			q.written(one)
		}
	})
	s.work.Go(func() { s.watch(ctx, c, d, t.Cursors()) })
}

// readBodies returns the deliveries whose messages are still stored, and those messages. The deliveries lose
// their bodies, because the report may take long.
func (s *queueServer) readBodies(ctx context.Context, all []Delivery, bodies *bodyReader) (
	kept []Delivery, messages []*Message, failed error,
) {
	kept = all[:0]
	for _, d := range all {
		m, err := bodies.whole(ctx, s, d)
		if errors.Is(err, errNotStored) {
			s.update(func(*Queue) { s.discardLocked(d) })
			continue
		}
		failed = cmp.Or(failed, err)
		d.Message = d.Message.withoutBody()
		kept = append(kept, d)
		messages = append(messages, m)
	}
	return kept, messages, failed
}

// writeFailedLocked requeues the deliveries of a transfer that could not be sent. If the consumer
// refused it midway, it counts as an attempt, so that a message that is always refused is
// eventually dead-lettered.
func (s *queueServer) writeFailedLocked(all []Delivery, err error) {
	if errors.Is(err, weida.ErrRejected) {
		s.returnedLocked(all)
		return
	}
	for _, d := range all {
		s.q.Failed(d.Seq, d.Attempt)
	}
}

// openTransfer opens a transfer to a consumer and requests a Processed report. It returns the body to write.
func (s *queueServer) openTransfer(ctx context.Context, c *consumer, messages []*Message, attempt uint64) (
	*weida.OutgoingTransfer, []byte, error,
) {
	meta, body := deliveryHeader(messages[0]), messages[0].Body
	if c.batches && len(body) <= record.MaxBytes {
		meta, body = s.encodeBatch(messages)
	}
	meta.Report = weida.ReportOrder{Levels: []weida.Level{weida.LevelProcessed}}
	meta.DeliveryAttempt = attempt
	t, err := c.link.Open(ctx, meta)
	return t, body, err
}

// deliveryHeader returns the header of a single message.
func deliveryHeader(m *Message) weida.Meta {
	meta := weida.Meta{ContentType: m.ContentType, ContentLen: uint64(len(m.Body)), Topic: m.Topic}
	if trace, err := weida.ParseTraceparent(m.TraceParent); err == nil {
		trace.State = m.TraceState
		meta.Trace = trace
	}
	if m.ID != (ID{}) {
		meta.Extensions = []weida.Extension{{Key: RecordIDExtension, Value: string(m.ID[:])}}
	}
	return meta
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
func (s *queueServer) watch(ctx context.Context, c *consumer, d *sent, cursors *weida.Cursors) {
	defer func() { _ = cursors.Close() }() // it always returns nil
	err := cursors.Wait(ctx, weida.LevelProcessed, d.bytes)
	if err != nil && (ctx.Err() != nil || c.gone()) {
		return // releaseLocked or EndRetire requeues it
	}
	s.update(func(q *Queue) {
		delete(c.watched, cursors)
		if err == nil {
			s.settleLocked(d.all...)
			c.noteOutcomeLocked(cursors, false)
		} else {
			s.unprocessedLocked(c, d, cursors)
		}
		q.heard(d.Key)
	})
}
