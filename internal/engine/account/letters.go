package account

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/cursorfile"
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

// findOverlaps reads the letters, and notes those that are overlaps.
func (a *Account) findOverlaps() {
	backlogs := a.possibleBacklogsLocked()
	if len(backlogs) == 0 {
		return
	}
	for letter, err := range a.opts.Letters.List() {
		s, pos := a.place(letter.Segment, letter.Index)
		if err != nil || !backlogs[s].Has(pos) || s.isForeign(letter.Segment) { // the store reports its own damage
			continue
		}
		takes := s.takes(letter.Source, pos)
		if takes {
			s.overlaps[pos] = letter.ID
		}
		// A change of sources can make an overlap of a letter that was counted, or leave one uncounted.
		former, isStored := a.opts.Former[s.number]
		isUnread := !isStored && a.opts.FormerIsPartial
		wasOverlap := former.Needs(letter.Source, pos)
		former.Finished = nil // reroute has dealt with those
		switch {
		case !s.continued:
		case isUnread: // counting too few is better than reporting a loss that is none
			s.tally.Gaps++
			if takes {
				s.addLocked(tally.Outcome{Kind: tally.Moved, Records: 1})
			}
		case takes && !former.Needs(letter.Source, pos):
			s.addLocked(tally.Outcome{Kind: tally.Moved, Records: 1})
		case wasOverlap && !takes:
			s.addLocked(tally.Outcome{Kind: tally.Inherited, Records: 1})
		}
	}
}

// observeLettersLocked keeps the count of the letters in the tally, where version 1.2.0 expects it after a rollback.
func (a *Account) observeLettersLocked() {
	first, now := a.shards[0], a.opts.Letters.Stats()
	a.countLostLettersLocked(now)
	if first.tally.Store.Letters != uint64(now.Letters) {
		first.tally.Store.Letters = uint64(now.Letters)
		first.noteLocked()
	}
}

// Unlock calls reread, which reads the letters with new keys, and counts again what those keys had hidden.
func (a *Account) Unlock(reread func()) {
	before := a.opts.Letters.Stats().Letters
	reread()
	a.mu.Lock()
	defer a.mu.Unlock()
	store := &a.shards[0].tally.Store
	store.Locked -= min(store.Locked, uint64(max(a.opts.Letters.Stats().Letters-before, 0)))
	if len(a.opts.Codec.Missing()) == 0 {
		store.Locked = 0
	}
	for _, s := range a.shards {
		s.scanned.outdate()
		s.noteLocked()
	}
}

// Leaving counts letters that are about to leave the store undelivered. It may be repeated after a failure.
func (a *Account) Leaving(kind tally.Kind, letters []record.Coordinate) {
	if len(letters) == 0 {
		return
	}
	a.mu.Lock()
	for _, s := range a.shards {
		o := leaving(&s.tally, s.number, kind, letters)
		s.addLocked(o)
		s.separateOverlapsLocked(o.Ranges)
		s.noteLocked()
	}
	a.mu.Unlock()
	_ = a.Store() // the log reports the failure, and dropping letters may be the way to free space
}

// separateOverlapsLocked counts the overlaps among letters that leave the store apart from their records.
func (s *Shard) separateOverlapsLocked(letters tally.Ranges) {
	waiting := letters.Without(s.finishedLocked())
	for pos := range s.overlaps {
		if waiting.Has(pos) {
			delete(s.overlaps, pos)
			s.addLocked(tally.Outcome{Kind: tally.Inherited, Records: 1})
		}
	}
}

// positions returns where those of the letters are that come from a shard.
func positions(shard int, letters []record.Coordinate) tally.Ranges {
	var all tally.Ranges
	for _, l := range letters {
		if of, pos, ok := Place(l.Segment, l.Index); ok && of == shard {
			all = append(all, tally.Run(pos, 1))
		}
	}
	return tally.Union(all)
}

// leaving returns the outcome for the letters of a shard that t has yet to count.
func leaving(t *tally.Tally, shard int, kind tally.Kind, letters []record.Coordinate) tally.Outcome {
	fresh := positions(shard, letters).Without(t.Ranges(kind))
	return tally.Outcome{Kind: kind, Records: fresh.Count(), Ranges: fresh}
}

// Inherit adds letters from the quarantine to the store, and counts them.
func (a *Account) Inherit(ctx context.Context, letters []deadletter.Letter) error {
	return a.inherit(letters, func() error { return a.opts.Letters.Add(ctx, letters...) })
}

// Import is like Inherit for the letters of another sink. It disregards the limit of the store.
func (a *Account) Import(ctx context.Context, letters []deadletter.Letter) error {
	return a.inherit(letters, func() error { return a.opts.Letters.Import(ctx, letters...) })
}

func (a *Account) inherit(letters []deadletter.Letter, add func() error) error {
	a.inheriting.Lock()
	defer a.inheriting.Unlock()
	fresh := a.expect(letters)
	err := add()
	if err != nil {
		fresh = slices.DeleteFunc(fresh, func(c record.Coordinate) bool { return !a.opts.Letters.Has(c.ID) })
	}
	a.mu.Lock()
	for _, s := range a.shards {
		arrived := positions(s.number, fresh)
		s.tally.Forget(arrived, tally.Moved)
		s.addLocked(tally.Outcome{Kind: tally.Inherited, Records: arrived.Count()})
		s.noteLocked()
	}
	a.mu.Unlock()
	_ = a.Store() // the log reports the failure
	return err
}

// expect returns the letters that the sink has neither in its store nor in its backlog. The latter become overlaps.
func (a *Account) expect(letters []deadletter.Letter) (fresh []record.Coordinate) {
	a.mu.Lock()
	defer a.mu.Unlock()
	backlogs := a.possibleBacklogsLocked()
	for i := range letters {
		l := &letters[i]
		s, pos := a.place(l.Segment, l.Index)
		switch {
		case a.opts.Letters.Has(l.ID):
		case backlogs[s].Has(pos) && s.takes(l.Source, pos) && !s.isForeign(l.Segment):
			s.overlaps[pos] = l.ID
		default:
			fresh = append(fresh, l.Coordinate)
		}
	}
	return fresh
}

// DropStopped is like Leaving for dropped letters while no daemon runs. file is the sink's cursor in a shard.
func DropStopped(file *cursorfile.File, shard int, letters []record.Coordinate) error {
	cursor, err := file.Load()
	if err != nil {
		return err
	}
	t, ok := tally.Of(cursor)
	if !ok {
		return nil
	}
	t.Add(leaving(&t, shard, tally.Dropped, letters), time.Now().Unix())
	t.Store.Letters -= min(t.Store.Letters, uint64(len(letters)))
	cursor.Note = t.Note()
	return file.Save(cursor)
}
