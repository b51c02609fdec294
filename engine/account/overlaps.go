package account

import (
	"math"

	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// An overlap is a letter whose record also waits in the log, as after a crash that came before the cursor was stored.
// It counts once, as a letter.

// liveOverlapsLocked counts the overlaps that are still in both places.
func (s *Shard) liveOverlapsLocked() (n int64) {
	s.endOverlapsLocked(s.finishedLocked())
	for _, id := range s.overlaps {
		if s.account.opts.Letters.Has(id) {
			n++
		}
	}
	return n
}

// endOverlapsLocked forgets the overlaps whose records no longer wait in the log. The span of a later outcome can
// cover them, and sparing them again would leave another record uncounted.
func (s *Shard) endOverlapsLocked(finished tally.Ranges) {
	for pos := range s.overlaps {
		if finished.Has(pos) {
			delete(s.overlaps, pos)
		}
	}
}

// spareOverlapsLocked takes the overlaps out of a loss or a delivery, because their letters live on.
func (s *Shard) spareOverlapsLocked(o tally.Outcome) tally.Outcome {
	var spared tally.Ranges
	for pos, id := range s.overlaps {
		if tally.Ranges(o.Ranges).Has(pos) && s.account.opts.Letters.Has(id) {
			spared = append(spared, tally.Run(pos, 1))
		}
	}
	if len(spared) == 0 {
		return o
	}
	n := min(spared.Count(), o.Records)
	s.addLocked(tally.Outcome{Kind: tally.Passed, Records: n})
	o.Records -= n
	o.Ranges = tally.Ranges(o.Ranges).Without(tally.Union(spared))
	return o
}

// backlogsLocked returns the backlog of each shard that has one.
func (a *Account) backlogsLocked() map[*Shard]tally.Ranges {
	backlogs := map[*Shard]tally.Ranges{}
	for _, s := range a.shards {
		if backlog, _ := s.backlogLocked(); len(backlog) > 0 {
			backlogs[s] = backlog
		}
	}
	return backlogs
}

// possibleBacklogsLocked is like backlogsLocked, with the segments that the log has yet to read. A letter from such a
// segment proves that its record is there.
func (a *Account) possibleBacklogsLocked() map[*Shard]tally.Ranges {
	backlogs := a.backlogsLocked()
	for _, s := range a.shards {
		var unread tally.Ranges
		for _, seg := range s.log.SegmentStates(math.MaxInt) {
			if seg.Records == 0 && !seg.Active {
				unread.Add(wab.Range{From: wab.Position{Segment: seg.Number}, To: wab.Position{Segment: seg.Number + 1}})
			}
		}
		if waiting := unread.Without(s.finishedLocked()); len(waiting) > 0 {
			backlogs[s] = tally.Union(backlogs[s], waiting)
		}
	}
	return backlogs
}

// placedLetter is a letter with the place of its record in the log.
type placedLetter struct {
	id     record.ID
	source record.Source
	shard  *Shard
	pos    wab.Position
}

// lettersIn reads the letters whose records are in those backlogs. It repeats a read that fails once, because a letter
// that it misses may count twice, and so look like a missing record.
func (a *Account) lettersIn(backlogs map[*Shard]tally.Ranges) []placedLetter {
	if len(backlogs) == 0 {
		return nil
	}
	letters, isComplete := a.readLettersIn(backlogs)
	if isComplete {
		return letters
	}
	if again, _ := a.readLettersIn(backlogs); len(again) > len(letters) {
		return again
	}
	return letters // the store reports its own damage
}

func (a *Account) readLettersIn(backlogs map[*Shard]tally.Ranges) (letters []placedLetter, isComplete bool) {
	isComplete = true
	for letter, err := range a.opts.Letters.List() {
		if err != nil {
			isComplete = false
			continue
		}
		s, pos := a.place(letter.Segment, letter.Index)
		if backlogs[s].Has(pos) && !s.isForeign(letter.Segment) {
			letters = append(letters, placedLetter{id: letter.ID, source: letter.Source, shard: s, pos: pos})
		}
	}
	return letters, isComplete
}

// findOverlaps notes the overlaps at the start. It returns those that the tally may have counted as letters. wereHidden
// says that the last run could not read all letters, so it may have missed a change of their sources.
func (a *Account) findOverlaps(wereHidden bool) (doubtful []placedLetter) {
	for _, l := range a.lettersIn(a.possibleBacklogsLocked()) {
		s := l.shard
		takes := s.takes(l.source, l.pos)
		if takes {
			s.overlaps[l.pos] = l.id
		}
		// A change of sources can make an overlap of a letter that was counted, or leave one uncounted.
		former, isStored := a.opts.Former[s.number]
		isUnread := !isStored && a.opts.FormerIsPartial
		mayHaveMissedChange := wereHidden || s.lacksFormerRoutes
		wasOverlap := former.Needs(l.source, l.pos)
		switch {
		case !s.continued:
		case isUnread: // counting too few is better than reporting a loss that is none
			s.tally.Gaps++
			if takes {
				s.addLocked(tally.Outcome{Kind: tally.Moved, Records: 1})
			}
		case takes && !wasOverlap:
			s.addLocked(tally.Outcome{Kind: tally.Moved, Records: 1})
		case takes && mayHaveMissedChange:
			doubtful = append(doubtful, l)
		case wasOverlap && !takes:
			s.addLocked(tally.Outcome{Kind: tally.Inherited, Records: 1})
		}
	}
	return doubtful
}

// noteOverlapsLocked notes the overlaps among letters in the backlog, and returns those that are new.
func noteOverlapsLocked(letters []placedLetter) (fresh []placedLetter) {
	for _, l := range letters {
		_, isKnown := l.shard.overlaps[l.pos]
		if !isKnown && l.shard.takes(l.source, l.pos) {
			l.shard.overlaps[l.pos] = l.id
			fresh = append(fresh, l)
		}
	}
	return fresh
}

// countOnceLocked corrects the tally for overlaps that it may have counted as letters. Each of those looks like a
// missing record, so it takes back as many as are missing beyond the known ones. A true loss could hide behind them,
// which is why the balance then says "at least".
func (a *Account) countOnceLocked(doubtful []placedLetter, known uint64) {
	missing := max(a.unknownLocked(), known) - known
	for _, l := range doubtful[:min(uint64(len(doubtful)), missing)] {
		l.shard.tally.Gaps++
		l.shard.addLocked(tally.Outcome{Kind: tally.Moved, Records: 1})
	}
}
