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
	byStream map[string]streamHints
}

type streamHints struct {
	texts []string
	// dropped is a subject that no consumer selects, or "". It may quote a record, so no text has it.
	dropped string
}

// observe updates the hints about a stream for a batch with those subjects, and logs each new hint.
func (h *hints) observe(stream *streamView, subjects []string) {
	added := h.update(stream, subjects)
	if log := h.log.Load(); log != nil {
		for _, text := range added {
			log.Warn("a NATS stream may drop records that it has acked", "hint", text)
		}
	}
}

func (h *hints) update(stream *streamView, subjects []string) (added []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	before := h.byStream[stream.config.Name]
	var now streamHints
	if before.dropped != "" && stream.drops(before.dropped) {
		now.dropped = before.dropped
	} else if i := slices.IndexFunc(subjects, stream.drops); i >= 0 {
		now.dropped = subjects[i]
	}
	now.texts = describeDrops(stream, now.dropped != "")
	if h.byStream == nil {
		h.byStream = map[string]streamHints{}
	}
	h.byStream[stream.config.Name] = now
	for _, text := range now.texts {
		if !slices.Contains(before.texts, text) {
			added = append(added, text)
		}
	}
	return added
}

func describeDrops(stream *streamView, hasDropped bool) (texts []string) {
	c := &stream.config
	add := func(what string) { texts = append(texts, "The NATS stream "+c.Name+" "+what+", or set accept_loss") }
	if hasDropped {
		add("drops some records, because it has interest retention and no consumer for their subjects. Add one")
	}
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
		texts = append(texts, of.texts...)
	}
	slices.Sort(texts)
	return texts
}
