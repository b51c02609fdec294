package localtransport

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/weir-agent/weir/internal/base/event"
	"github.com/weir-agent/weir/weida/transport"
)

// liveLinks is the set of a listener's open links.
type liveLinks struct {
	mu    sync.Mutex
	links map[transport.Link]struct{}
	idle  event.Event // fires when the set becomes empty
}

func (l *liveLinks) add(link transport.Link) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.links == nil {
		l.links = map[transport.Link]struct{}{}
	}
	l.links[link] = struct{}{}
}

func (l *liveLinks) remove(link transport.Link) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.links, link)
	if len(l.links) == 0 {
		l.idle.Broadcast()
	}
}

// wait blocks until the set is empty. If ctx is done first, it closes the remaining links.
func (l *liveLinks) wait(ctx context.Context) error {
	l.mu.Lock()
	var idle <-chan struct{}
	if len(l.links) > 0 {
		idle = l.idle.Next()
	}
	l.mu.Unlock()
	if idle == nil {
		return nil
	}
	select {
	case <-idle:
		return nil
	case <-ctx.Done():
	}
	l.mu.Lock()
	rest := slices.Collect(maps.Keys(l.links))
	l.mu.Unlock()
	for _, link := range rest {
		link.Close(transport.CodeShutdown, "")
	}
	return ctx.Err()
}
