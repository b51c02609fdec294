//go:build !nonats

package natssink

import (
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats.go/jetstream"
)

// hints describes the drops that may be intended, and so hold no record. It is safe for concurrent use.
type hints struct {
	log atomic.Pointer[slog.Logger] // nil until Abilities.LogTo is called

	mu       sync.Mutex
	byStream map[string][]string
}

// observe updates the hints about a stream, and logs each new one.
func (h *hints) observe(stream *streamView) {
	added := h.update(stream)
	if log := h.log.Load(); log != nil {
		for _, text := range added {
			log.Warn("a NATS stream may drop records that it has acked", "hint", text)
		}
	}
}

func (h *hints) update(stream *streamView) (added []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	before, now := h.byStream[stream.config.Name], describeDrops(stream)
	if h.byStream == nil {
		h.byStream = map[string][]string{}
	}
	h.byStream[stream.config.Name] = now
	for _, text := range now {
		if !slices.Contains(before, text) {
			added = append(added, text)
		}
	}
	return added
}

func describeDrops(stream *streamView) (texts []string) {
	c := &stream.config
	add := func(what string) { texts = append(texts, "The NATS stream "+c.Name+" "+what+", or set accept_loss") }
	if c.Retention == jetstream.InterestPolicy && stream.isListDenied {
		add("has interest retention, and weir cannot see which subjects it drops. Allow the NATS user to publish to " +
			consumerList + ">")
	}
	if c.MaxMsgsPerSubject > 0 && !c.DiscardNewPerSubject {
		add(fmt.Sprintf("deletes a subject's oldest messages beyond %d, even unread ones. Give it discard new and "+
			"discard_new_per_subject", c.MaxMsgsPerSubject))
	}
	return texts
}

// list implements sinks.Abilities.Hints.
func (h *hints) list() (texts []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, of := range h.byStream {
		texts = append(texts, of...)
	}
	slices.Sort(texts)
	return texts
}
