package weida

import (
	"context"

	"github.com/weir-agent/weir/weida/linkgroup"
	"github.com/weir-agent/weir/weida/transport"
)

// SetGroup tells the consumers that connect from now on that all listeners with this id serve the same queues, as
// the nodes of a cluster do. Package weida/queue then uses one of them at a time. No other listener may have
// the id.
func (l *Listener) SetGroup(id string) { l.ns.Group.Store(linkgroup.CodeOf(id)) }

// announceGroup makes new links announce the consumer that ctx names, if any.
func (s *Subscriber) announceGroup(ctx context.Context) {
	if consumer := linkgroup.From(ctx); consumer != nil {
		s.set.Namespace.Group.Store(consumer.Code())
	}
}

// joinLine gives a new link its place. Unless ctx names a consumer, every link is active.
func (a *announcer) joinLine(ctx context.Context) {
	consumer := linkgroup.From(ctx)
	if consumer != nil {
		a.queue = linkgroup.Queue{Group: a.c.PeerGroup(), Path: a.path}
	}
	a.place = consumer.Join(a.queue, groupLink{a.c.Link})
}

// groupLink adapts a link to linkgroup.Link. A link that is not watched is never silent.
type groupLink struct{ link transport.Link }

func (l groupLink) Silent() bool {
	watched, ok := l.link.(transport.Watched)
	if !ok {
		return false
	}
	silent, _ := watched.Silent()
	return silent
}

func (l groupLink) Ping(ctx context.Context) bool {
	watched, ok := l.link.(transport.Watched)
	return !ok || watched.Ping(ctx)
}

func (l groupLink) Abandon() {
	if watched, ok := l.link.(transport.Watched); ok {
		watched.Abandon()
	}
}

// takeOverLocked continues the credit of the address through which the subscriber last used the queue.
func (a *announcer) takeOverLocked() {
	s := a.s
	if a.queue.Group == 0 || s.credits[a.url] == nil {
		return
	}
	for url, queue := range s.lastUsed {
		if queue != a.queue || url == a.url {
			continue
		}
		delete(s.lastUsed, url)
		for filter, account := range s.credits[url] {
			inherited := *account
			inherited.reconnect()
			s.credits[a.url][filter] = &inherited
			delete(a.grants, filter)
			a.queueGrantLocked(filter)
		}
	}
	s.lastUsed[a.url] = a.queue
}
