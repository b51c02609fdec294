package session

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/weir-agent/weir/weida/internal/message"
	"github.com/weir-agent/weir/weida/internal/sendqueue"
	"github.com/weir-agent/weir/weida/transport"
	"github.com/weir-agent/weir/weida/wire"
)

// subscriptions tracks a namespace's subscribers by path, whether or not the path has a publisher.
// Limits.MaxSubscriptions bounds the entries per link.
type subscriptions struct {
	mu     sync.RWMutex
	byPath map[string][]*Member // members with at least one filter
}

// Member is a link that has subscribed to a path.
type Member struct {
	*sendqueue.Queue
	Conn     *Conn
	Path     string
	Filters  []string // guarded by subscriptions.mu
	consumer Consumer
	notified *Endpoint // the acceptor that knows of this member; guarded by Conn.control
}

// MatchesLocked reports whether any filter matches topic. The caller holds subscriptions.mu.
func (m *Member) MatchesLocked(topic string) bool {
	for _, f := range m.Filters {
		if wire.Match(f, topic) {
			return true
		}
	}
	return false
}

// EachMember calls f for each subscriber to path until f returns false. f runs with
// subscriptions.mu held.
func (n *Namespace) EachMember(path string, f func(m *Member) bool) {
	n.subs.mu.RLock()
	defer n.subs.mu.RUnlock()
	for _, m := range n.subs.byPath[path] {
		if !f(m) {
			return
		}
	}
}

// MemberCount returns the number of subscribers to path.
func (n *Namespace) MemberCount(path string) int {
	n.subs.mu.RLock()
	defer n.subs.mu.RUnlock()
	return len(n.subs.byPath[path])
}

// SubscriptionKind is the type of a SubscriptionEvent.
type SubscriptionKind uint8

// Values of SubscriptionKind.
const (
	// Subscribed means the consumer added Filter. It is not repeated for the same filter until
	// after Unsubscribed.
	Subscribed SubscriptionKind = iota + 1
	// Granted means the consumer accepts a total of Limit deliveries on Filter, counted from the
	// start of the subscription. Grants may arrive before Subscribed and out of order; the highest
	// limit applies.
	Granted
	// Unsubscribed means the consumer removed Filter.
	Unsubscribed
	// ConsumerGone means the consumer's link closed, ending all its subscriptions. It is the
	// consumer's last event.
	ConsumerGone
)

// SubscriptionEvent describes a change to a subscription.
type SubscriptionEvent struct {
	Kind     SubscriptionKind
	Consumer *Consumer
	Filter   string
	Limit    uint64
}

// Consumer is a link subscribed to a path. All events for the same link and path carry the same
// pointer. It is safe for concurrent use.
type Consumer struct {
	conn *Conn
	path string
}

// Peer returns the consumer's identity.
func (c *Consumer) Peer() message.PeerIdentity { return c.conn.Link.Info().Peer }

// Guarantees returns the guarantees negotiated for the link.
func (c *Consumer) Guarantees() message.Guarantees { return c.conn.Agreed.Guarantees }

// Done is closed when the link has ended.
func (c *Consumer) Done() <-chan struct{} { return c.conn.Link.Done() }

// Interrupted reports whether the link has ended while the consumer may have been working on a delivery
// (docs/weida/protocol.md, "Attempts").
func (c *Consumer) Interrupted() bool {
	select {
	case <-c.Done():
	default:
		return false
	}
	e, ok := errors.AsType[*transport.CloseError](c.conn.Link.Err())
	leftIdle := ok && e.Cause == transport.CausePeerClosed && e.Code == transport.CodeCanceled
	sentAway := ok && e.Cause == transport.CauseLocallyClosed && e.Code == transport.CodeShutdown
	stopping := c.conn.Host.Draining.Load() // a consumer that has been told so may be the first to close
	return !leftIdle && !sentAway && !stopping && !c.conn.stalled()
}

// TimedOut reports whether the link has ended because the consumer had stopped responding.
func (c *Consumer) TimedOut() bool {
	e, ok := errors.AsType[*transport.CloseError](c.conn.Link.Err())
	return ok && e.Cause == transport.CauseIdleTimeout || c.conn.stalled()
}

// Abandoned reports whether the consumer has closed the link and said that it was working on a delivery. That
// delivery has arrived, even if the close overtook its receipt (docs/weida/protocol.md, "Attempts").
func (c *Consumer) Abandoned() bool {
	if !c.Interrupted() {
		return false
	}
	e, ok := errors.AsType[*transport.CloseError](c.conn.Link.Err())
	leftBusy := ok && e.Cause == transport.CausePeerClosed && e.Code == transport.CodeNoError
	tellsIdleFromBusy := c.Group() != 0 // other consumers may use NO_ERROR for both
	return leftBusy && tellsIdleFromBusy
}

// Refuse tells the consumer that it gets no messages. It closes the link with REJECTED, which ends
// all of the link's subscriptions. A Unix socket or a pipe does not carry the reason.
func (c *Consumer) Refuse(reason string) { c.conn.Link.Close(transport.CodeRejected, reason) }

// Disconnect closes the link with SHUTDOWN. The consumer discards the deliveries that it has not begun, and
// reconnects without an error.
func (c *Consumer) Disconnect(reason string) { c.conn.Link.Close(transport.CodeShutdown, reason) }

// Open opens a one-way transfer to the consumer, blocking while its stream limit is reached.
// Canceling ctx cancels the transfer. The transfer has a sequence number only if the link does not
// preserve stream order.
func (c *Consumer) Open(ctx context.Context, meta message.Meta) (*OutgoingTransfer, error) {
	if c.conn.Host.Draining.Load() {
		return nil, message.Opened(message.ErrClosed)
	}
	w, err := c.conn.Link.OpenUni(ctx)
	if err != nil {
		return nil, message.Opened(message.Ended(ctx, err))
	}
	out := message.Outgoing{Meta: meta}
	if c.conn.overSocket() {
		out.Sequence = c.conn.NextSequence(c.path)
	}
	t, err := NewOutgoing(ctx, c.conn, w, c.path, &out, true)
	return t, message.Opened(err)
}

// recentChanges lists a link's latest SUBSCRIBE and UNSUBSCRIBE frames. Each stream has its own
// goroutine, so a frame can be handled after a later one for the same filter.
type recentChanges []change

type change struct {
	of wire.Subscription
	at uint64
}

// unplaced stands for the place of a stream on a socket, which has none.
const unplaced = ^uint64(0)

// maxRecentChanges bounds recentChanges.
const maxRecentChanges = 128

// outdated reports whether a later frame for the subscription was handled. If not, it adds this one.
func (r *recentChanges) outdated(of wire.Subscription, at uint64) bool {
	i := slices.IndexFunc(*r, func(c change) bool { return c.of == of })
	switch {
	case i >= 0 && (*r)[i].at > at:
		return true
	case i >= 0:
		*r = slices.Delete(*r, i, i+1)
	case len(*r) == maxRecentChanges:
		*r = slices.Delete(*r, 0, 1)
	}
	*r = append(*r, change{of, at})
	return false
}

// handleControl handles a SUBSCRIBE, UNSUBSCRIBE or CREDIT frame. at is its place among the link's
// streams. It returns framing errors.
func (c *Conn) handleControl(kind wire.Kind, header []byte, at uint64) error {
	var credit wire.Credit
	var err error
	if kind == wire.KindCredit {
		credit, err = wire.ParseCredit(header)
	} else {
		credit.Subscription, err = wire.ParseSubscription(header)
	}
	if err != nil {
		return err
	}
	select {
	case c.control <- struct{}{}:
	case <-c.Link.Done():
		return nil
	}
	defer func() { <-c.control }()
	if kind != wire.KindCredit && at != unplaced && c.changes.outdated(credit.Subscription, at) {
		return nil
	}
	switch kind {
	case wire.KindSubscribe:
		c.subscribe(credit.Endpoint, credit.Filter)
	case wire.KindUnsubscribe:
		c.unsubscribe(credit.Endpoint, credit.Filter)
	default:
		c.credit(credit)
	}
	return nil
}

// Silent reports whether the consumer has stopped responding. changed is closed when that changes.
func (c *Consumer) Silent() (silent bool, changed <-chan struct{}) {
	if l, ok := c.conn.Link.(transport.Watched); ok {
		return l.Silent()
	}
	return false, nil
}

// memberLocked returns the link's Member for path, creating it if needed. The caller holds
// subscriptions.mu.
func (c *Conn) memberLocked(path string) *Member {
	m := c.members[path]
	if m == nil {
		m = &Member{Queue: c.NewSendQueue(), Conn: c, Path: path, consumer: Consumer{c, path}}
		if c.members == nil {
			c.members = make(map[string]*Member)
		}
		c.members[path] = m
	}
	return m
}

// subscribe adds a filter, or closes the link if that would exceed MaxSubscriptions.
func (c *Conn) subscribe(path, filter string) {
	s := &c.ns.subs
	s.mu.Lock()
	if m := c.members[path]; m != nil && slices.Contains(m.Filters, filter) {
		s.mu.Unlock()
		return
	}
	if c.filters >= c.Host.Options.Limits.MaxSubscriptions {
		s.mu.Unlock()
		c.fail(transport.CodeLimitExceeded, fmt.Errorf("%w: too many subscriptions", message.ErrLimitExceeded))
		return
	}
	m := c.memberLocked(path)
	if len(m.Filters) == 0 {
		s.byPath[path] = append(s.byPath[path], m)
	}
	m.Filters = append(m.Filters, filter)
	c.filters++
	c.account.Charge(filterCost)
	s.mu.Unlock()
	if e := c.ns.Find(path); e != nil {
		if e.Joined != nil {
			e.Joined(c)
		}
		if m.notified == e {
			c.announce(e, m, filter)
		} else {
			c.replay(e, m)
		}
	} else if unknown := c.ns.Unknown.Load(); unknown != nil {
		(*unknown)(path, &m.consumer)
	}
}

// replay sends e a Subscribed event for each of m's filters. The caller holds c.control.
func (c *Conn) replay(e *Endpoint, m *Member) {
	c.ns.subs.mu.RLock()
	filters := slices.Clone(m.Filters)
	c.ns.subs.mu.RUnlock()
	for _, f := range filters {
		c.announce(e, m, f)
	}
}

// announce tells e of a subscription, and of the credit that it got before e existed. The caller holds c.control.
func (c *Conn) announce(e *Endpoint, m *Member, filter string) {
	c.notify(e, m, SubscriptionEvent{Kind: Subscribed, Filter: filter})
	if limit := c.takeCredit(m.Path, filter); limit > 0 {
		c.notify(e, m, SubscriptionEvent{Kind: Granted, Filter: filter, Limit: limit})
	}
}

// notify queues an event at e if it wants events. The caller holds c.control.
func (c *Conn) notify(e *Endpoint, m *Member, event SubscriptionEvent) {
	if !e.WantsEvents {
		return
	}
	event.Consumer = &m.consumer
	if e.put(Incoming{Subscription: &event}, c.Link.Done()) {
		m.notified = e
	}
}

// unsubscribe removes a filter, if present.
func (c *Conn) unsubscribe(path, filter string) {
	c.takeCredit(path, filter)
	s := &c.ns.subs
	s.mu.Lock()
	m := c.members[path]
	i := -1
	if m != nil {
		i = slices.Index(m.Filters, filter)
	}
	if i < 0 {
		s.mu.Unlock()
		return
	}
	m.Filters = slices.Delete(m.Filters, i, i+1)
	c.filters--
	c.account.Charge(-filterCost)
	if len(m.Filters) == 0 {
		s.removeLocked(m)
		if m.notified == nil {
			delete(c.members, path)
		}
	}
	s.mu.Unlock()
	if e := c.ns.Find(path); e != nil && e == m.notified {
		c.notify(e, m, SubscriptionEvent{Kind: Unsubscribed, Filter: filter})
	}
}

// removeLocked removes m from its path's member list.
func (s *subscriptions) removeLocked(m *Member) {
	left := slices.DeleteFunc(s.byPath[m.Path], func(o *Member) bool { return o == m })
	if len(left) == 0 {
		delete(s.byPath, m.Path)
	} else {
		s.byPath[m.Path] = left
	}
}

// credit passes a grant to the queue acceptor at its path, or keeps it while the path has no endpoint.
func (c *Conn) credit(credit wire.Credit) {
	e := c.ns.Find(credit.Endpoint)
	if e == nil {
		c.keepCredit(credit)
		return
	}
	if !e.WantsEvents {
		return
	}
	c.ns.subs.mu.Lock()
	m := c.memberLocked(credit.Endpoint)
	c.ns.subs.mu.Unlock()
	if m.notified != e { // the grant has overtaken ReplaySubscriptions, which will now skip m
		c.replay(e, m)
	}
	c.notify(e, m, SubscriptionEvent{Kind: Granted, Filter: credit.Filter, Limit: credit.Limit})
}

// unsubscribeAll removes a closed link's subscriptions and sends ConsumerGone to the acceptors that
// know of it. It blocks while their queues are full. The number of blocked goroutines is bounded by
// the consumers already announced to the acceptors.
func (c *Conn) unsubscribeAll() {
	s := &c.ns.subs
	s.mu.Lock()
	members := c.members
	c.members, c.filters = nil, 0
	for _, m := range members {
		if len(m.Filters) > 0 {
			s.removeLocked(m)
			m.Filters = nil
		}
	}
	s.mu.Unlock()
	c.control <- struct{}{} // ReplaySubscriptions may hold it, but gives up once the link closes
	defer func() { <-c.control }()
	for _, m := range members {
		if m.notified != nil {
			m.notified.put(Incoming{Subscription: &SubscriptionEvent{Kind: ConsumerGone, Consumer: &m.consumer}}, nil)
		}
	}
}

// ReplaySubscriptions notifies a new acceptor of the existing subscriptions.
func (n *Namespace) ReplaySubscriptions(e *Endpoint) {
	n.subs.mu.RLock()
	members := slices.Clone(n.subs.byPath[e.Path])
	n.subs.mu.RUnlock()
	for _, m := range members {
		m.Conn.replayIfNew(e, m)
	}
}

// replayIfNew replays m's subscriptions to e, unless e already knows of m.
func (c *Conn) replayIfNew(e *Endpoint, m *Member) {
	select {
	case c.control <- struct{}{}:
	case <-c.Link.Done():
		return
	}
	defer func() { <-c.control }()
	if m.notified != e {
		c.replay(e, m)
	}
}
