package account

import (
	"path"
	"slices"
	"strings"

	"github.com/weir-agent/weir/internal/storage/quarantine"
	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/vfs"
)

// Records that cannot be read, or lack their key, are skipped after a while. They wait until they come back as
// letters, and are lost only if their segment is deleted.

// skippedLocked counts the unreadable records that the cursor has gone past. They wait in the quarantine.
func (a *Account) skippedLocked(unreadable []segfile.Damage) (n int64) {
	byShard := map[*Shard]tally.Ranges{}
	for _, d := range unreadable {
		if s, pos := a.place(d.Segment, d.FirstIndex); s != nil && d.Lost > 0 {
			byShard[s] = append(byShard[s], tally.Run(pos, uint64(d.Lost)))
		}
	}
	for s, all := range byShard {
		backlog, _ := s.backlogLocked()
		skipped := tally.Union(all).Without(backlog)
		byOthers := skipped.Without(s.tally.Ranges(tally.Unreadable, tally.Mixed))
		n += int64(skipped.Count() - byOthers.Count())
	}
	return n
}

// SharesPositions reports whether records of one segment have the positions of other records in the sink's backlog, as
// after a merge of two data directories.
func (a *Account) SharesPositions(records []record.Record) bool {
	s, pos := a.place(records[0].Segment, 0)
	if s == nil || !s.isForeign(records[0].Segment) {
		return false
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	backlog, _ := s.backlogLocked()
	return slices.ContainsFunc(records, func(r record.Record) bool {
		return backlog.Has(segfile.Position{Segment: pos.Segment, Index: r.Index})
	})
}

// Reclaimed notes that skipped records are with the sinks that take them, and counts the filtered ones.
func (a *Account) Reclaimed(records []record.Record) {
	all := make([]record.Coordinate, len(records))
	var unwanted []record.Coordinate
	for i := range records {
		r := &records[i]
		all[i] = r.Coordinate
		if a.opts.Sources.Has(r.Source) && !a.Rules().Wants(r) && !a.opts.Letters.Has(r.ID) {
			unwanted = append(unwanted, r.Coordinate)
		}
	}
	a.mu.Lock()
	for _, s := range a.shards {
		filtered := positions(s.number, unwanted)
		countedEarlier := filtered.Without(s.tally.Ranges(tally.Unreadable))
		s.addLocked(tally.Outcome{Kind: tally.Filtered, Records: filtered.Without(countedEarlier).Count()})
		s.tally.Forget(positions(s.number, all), tally.Unreadable)
		s.noteLocked()
	}
	a.mu.Unlock()
	_ = a.Store() // the log reports the failure
}

// reconcileUnreadable gives up the skipped records whose segment is gone.
func (s *Shard) reconcileUnreadable() {
	t := &s.tally
	ahead := t.Ranges(tally.Unreadable).Without(s.finishedLocked())
	t.Forget(ahead, tally.Unreadable) // the drain comes to them again

	if t.Gaps > 0 { // they may have come back unnoticed
		return
	}
	for _, r := range t.Ranges(tally.Unreadable) {
		countable := r.From.Segment == r.To.Segment
		if !countable || s.holds(r.From.Segment) || s.mayBeQuarantined(r.From.Segment) {
			continue
		}
		gone := tally.Ranges{r}
		t.Forget(gone, tally.Unreadable)
		s.addLocked(tally.Outcome{Kind: tally.Damaged, Records: gone.Count(), Ranges: gone})
	}
}

func (s *Shard) mayBeQuarantined(segment uint64) bool {
	entries, err := s.account.opts.Data.ReadDir(quarantine.Dir)
	return err != nil || slices.ContainsFunc(entries, func(e vfs.Entry) bool {
		shard, pos, ok := Place(strings.Replace(e.Name, "-", "/", 1), 1)
		return ok && shard == s.number && pos.Segment == segment && path.Ext(e.Name) == ".segment"
	})
}
