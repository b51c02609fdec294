package handoff

import (
	"slices"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab"
)

// This file has what a copier tells other goroutines.

// copierFigures is a copier's state after its latest look or step.
type copierFigures struct {
	// copied counts the waiting records in stored objects, and unstored those that are only in other objects.
	copied, unstored int64
	// unread counts the waiting positions before ends that are in no object. Some may have other sinks' records.
	unread int64
	ends   []wab.Position
	// safeAsOf is a time at which no record had arrived that now lacks a copy.
	safeAsOf time.Time
	// hasObjects is true if the copier has any, and isBusy if it has more than those of letters, which may stay for long.
	hasObjects, isBusy bool

	// These are set by a stop.
	isComplete bool
	stopErr    error
}

func (f copierFigures) uncopied() int64 { return f.unstored + f.unread }

func (c *copier) publish() {
	f := c.figures()
	f.copied = 0
	f.unstored = 0
	f.unread = 0
	f.hasObjects = len(c.objects) > 0
	f.isBusy = slices.ContainsFunc(c.backlogs, func(b *ownBacklog) bool {
		return b.needsListing || b != c.current || !f.hasObjects
	})
	lacksCopy := make([]tally.Ranges, len(c.views))
	for shard, v := range c.views {
		lacksCopy[shard] = v.Waiting.Without(c.shards[shard].covered)
		f.unread += int64(lacksCopy[shard].Count())
	}
	for _, o := range c.objects {
		shard := o.name.shard
		records := min(int64(o.name.records), int64(o.claim.Count()))
		switch {
		case o.isCopy() && o.rules != c.rules: // It may lack records that the present rules want.
			f.unread += int64(o.claim.Count())
			lacksCopy[shard] = tally.Union(lacksCopy[shard], o.claim)
		case o.isCopy():
			f.copied += records
		case o.needsUpload() && o.replaces == nil:
			f.unstored += records
			lacksCopy[shard] = tally.Union(lacksCopy[shard], o.claim)
		}
		f.isBusy = f.isBusy || o.state == obsolete || slices.ContainsFunc(o.claim, c.views[shard].InLog.Overlaps)
	}
	f.isComplete = f.isComplete && f.uncopied() == 0 // A listing may have shown that objects have vanished.
	for _, m := range c.marks.recent {
		f.ends = m.ends
		if isAllCopied(lacksCopy, m.ends) {
			f.safeAsOf = m.at
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.published = f
}

func isAllCopied(lacksCopy []tally.Ranges, ends []wab.Position) bool {
	for shard, end := range ends {
		if beginsBefore(lacksCopy[shard], end) {
			return false
		}
	}
	return true
}

func (c *copier) publishStop(isCopied bool, err error) {
	if isCopied && c.waiting.HasHidden() {
		isCopied = false
		err = errHiddenRecords
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.published.isComplete = isCopied
	c.published.stopErr = err
}

// figures is safe for concurrent use.
func (c *copier) figures() copierFigures {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.published
}

// countUncopied includes the records that have arrived since the last look. adopted is the number of the sink's
// undelivered records that the adopter has stored. It is safe for concurrent use.
func (c *copier) countUncopied(f copierFigures, adopted int64) int64 {
	positions := f.uncopied() + int64(c.waiting.CountAfter(f.ends))
	left := c.sink.Delivery.Undelivered()
	own := left.ToSend() + left.Letters(deadletter.Dead) - adopted
	return max(min(positions, own), 0)
}

// describe adds the copier's figures to st. It is safe for concurrent use.
func (c *copier) describe(st *Status, adopted int64) {
	f := c.figures()
	st.CopiedRecords += f.copied
	if uncopied := c.countUncopied(f, adopted); uncopied > 0 {
		st.UncopiedRecords += uncopied
		st.UncopiedAgeSeconds = max(st.UncopiedAgeSeconds, time.Since(f.safeAsOf).Seconds())
	}
	lettersAreGone := f.hasObjects && !c.sink.Delivery.Undelivered().HasLetters()
	st.Busy = st.Busy || f.isBusy || lettersAreGone
}
