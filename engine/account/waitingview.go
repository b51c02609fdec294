package account

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/storage/lineage"
	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// Waiting follows the records that a sink has yet to get, for a caller that keeps copies of them elsewhere. It names a
// record by its position in the log, also once the record is a letter. Dead letters wait too.
//
// It is not safe for concurrent use, except where a method says so.
type Waiting struct {
	account *Account
	letters *deadletter.Store
	// ignores is true for the sources whose records are themselves copies.
	ignores func(record.Source) bool

	views  []View
	shards []waitingShard

	letterChanges uint64
	// losses has the count of lost records at the last two looks, the latest first.
	losses [2]uint64
}

// waitingShard is what Waiting keeps of one shard between the calls.
type waitingShard struct {
	letters      []deadletter.Place // sorted by position
	ofLetters    tally.Ranges       // their positions
	dead, parked tally.Ranges       // see View
	// ahead has the positions of present and former letters that the log has not reached. They are from another data
	// directory.
	ahead tally.Ranges
	log   logCursor
}

// View is the state of one shard at a look. The caller must not change its ranges.
type View struct {
	// End is the position after the last record of the log.
	End wab.Position
	// Waiting has the positions of the letters, and those of InLog. No range spans segments.
	Waiting tally.Ranges
	// InLog has the positions in the log that the sink has not finished. Some may hold records that it does not take.
	InLog tally.Ranges
	// Dead has the positions of the dead letters, and Parked those of the letters that have failed and are tried again.
	Dead, Parked tally.Ranges
	// Finished has the positions that the sink has passed or whose letter is gone, and where no record waits. Unless it
	// is also in Lost, such a record was accepted, or was given up on purpose.
	Finished tally.Ranges
	// Lost has the positions whose records may have been lost since the previous look, and some that were lost earlier.
	Lost tally.Ranges
	// Reused has the positions of other directories' letters that the log has reached since the previous look. An earlier
	// copy of such a position lacks the log's record.
	Reused tally.Ranges
}

// NewWaiting returns a Waiting that leaves out the records of some sources. The caller must close it.
func (a *Account) NewWaiting(ignores func(record.Source) bool) *Waiting {
	w := &Waiting{account: a, ignores: ignores, letters: a.opts.Letters, letterChanges: math.MaxUint64}
	w.shards = make([]waitingShard, len(a.shards))
	a.mu.Lock()
	defer a.mu.Unlock()
	losses := a.countLossesLocked()
	w.losses = [2]uint64{losses, losses}
	return w
}

// Look returns a view of each shard. It does no I/O, and its cost grows with the letters only if they have changed.
//
// A letter is stored before the cursor passes its record, and a loss is counted before the record is gone. So the
// cursors are read first, then the letters, and the losses last.
func (w *Waiting) Look() []View {
	a := w.account
	w.views = make([]View, len(a.shards))
	a.mu.Lock()
	for i, s := range a.shards {
		v := &w.views[i]
		v.InLog, _ = s.backlogLocked()
		v.End = s.log.Stats().Committed
		v.InLog = v.InLog.Without(everythingFrom(v.End))
		v.Finished = s.finishedLocked()
	}
	a.mu.Unlock()

	w.placeLetters()

	a.mu.Lock()
	losses := a.countLossesLocked()
	// A loss that the previous look has counted may have reached the cursor only now.
	hasNewLoss := losses != w.losses[1]
	w.losses = [2]uint64{losses, w.losses[0]}
	for i, s := range a.shards {
		v := &w.views[i]
		w.shards[i].followLettersAhead(v, s.log.Stats().Committed)
		v.Lost = s.damagedLocked()
		if hasNewLoss { // Nothing says where a lost letter was.
			v.Lost = tally.Union(v.Lost, v.Finished)
		}
	}
	a.mu.Unlock()

	for i := range w.views {
		v := &w.views[i]
		ofLetters := w.shards[i].ofLetters
		v.Waiting = tally.Union(v.InLog, ofLetters)
		v.Dead = w.shards[i].dead
		v.Parked = w.shards[i].parked
		v.Finished = v.Finished.Without(ofLetters)
		v.Lost = v.Lost.Without(ofLetters)
		w.shards[i].log.closeIfPassed(v.InLog)
	}
	return w.views
}

// followLettersAhead adds to a view what the cursor cannot say, because it never passes a position that the log has not
// reached. presentEnd is read after the letters, so no letter of this log lies beyond it.
func (s *waitingShard) followLettersAhead(v *View, presentEnd wab.Position) {
	foreign := s.ofLetters.After(presentEnd).Without(tally.Ranges{{To: presentEnd}})
	ahead := tally.Union(s.ahead, foreign)
	v.Reused = ahead.Without(everythingFrom(v.End))
	s.ahead = ahead.Without(v.Reused)
	v.Finished = tally.Union(v.Finished, s.ahead)
}

func everythingFrom(first wab.Position) tally.Ranges {
	return tally.Ranges{{From: first, To: wab.Position{Segment: math.MaxUint64}}}
}

// countLossesLocked returns a number that changes whenever a record is lost by accident.
func (a *Account) countLossesLocked() uint64 {
	n := uint64(a.opts.Letters.Stats().Lost)
	for _, s := range a.shards {
		n += s.tally.Total[tally.Damaged] + s.tally.Total[tally.Uncounted]
	}
	return n
}

// damagedLocked returns the positions that the log is known not to have delivered.
func (s *Shard) damagedLocked() tally.Ranges {
	return tally.Union(s.torn, s.tally.Ranges(tally.Damaged, tally.Uncounted, tally.Unreadable))
}

// placeLetters sorts the letters into the shards, unless they are unchanged.
func (w *Waiting) placeLetters() {
	changes := w.letters.Changes()
	if changes == w.letterChanges {
		return
	}
	w.letterChanges = changes
	places := w.letters.Places()
	// A spill can have a million letters, and changes all the time. Plain numbers sort several times faster than places,
	// so each segment gets a number for each letter, with its index in the upper half and its offset in the lower.
	bySegment := make([]map[uint64][]uint64, len(w.shards))
	for shard := range bySegment {
		bySegment[shard] = map[uint64][]uint64{}
	}
	for offset, p := range places {
		if w.ignores(record.Source(p.Source)) {
			continue
		}
		shard := int(p.Shard)
		if shard < 0 || shard >= len(w.shards) { // The letter is from another data directory.
			shard = 0
		}
		bySegment[shard][p.Segment] = append(bySegment[shard][p.Segment], uint64(p.Index)<<32|uint64(offset))
	}
	for shard, segments := range bySegment {
		s := &w.shards[shard]
		s.letters = s.letters[:0]
		for _, segment := range slices.Sorted(maps.Keys(segments)) {
			slices.Sort(segments[segment])
			for _, number := range segments[segment] {
				s.letters = append(s.letters, places[uint32(number)])
			}
		}
		if len(s.letters) == 0 {
			s.letters = nil // The memory of a spill that has ended is freed.
		}
		s.ofLetters = rangesOf(s.letters, func(deadletter.Kind) bool { return true })
		s.dead = rangesOf(s.letters, func(kind deadletter.Kind) bool { return kind == deadletter.Dead })
		s.parked = rangesOf(s.letters, func(kind deadletter.Kind) bool {
			return isFailure(kind) && kind != deadletter.Dead
		})
	}
}

// isFailure is false for the letters that only wait for other records.
func isFailure(kind deadletter.Kind) bool {
	return kind != deadletter.Blocked && kind != deadletter.Spilled
}

// rangesOf returns the positions of those sorted places whose kind is wanted.
func rangesOf(places []deadletter.Place, isWanted func(deadletter.Kind) bool) (set tally.Ranges) {
	for _, p := range places {
		if !isWanted(p.Kind) {
			continue
		}
		one := tally.Run(positionOf(p), 1)
		if last := len(set) - 1; last >= 0 && !set[last].To.Before(one.From) {
			set[last].To = one.To
		} else {
			set = append(set, one)
		}
	}
	return set
}

func positionOf(p deadletter.Place) wab.Position {
	return wab.Position{Segment: p.Segment, Index: uint64(p.Index)}
}

func comparePlace(p deadletter.Place, at wab.Position) int {
	return cmp.Or(cmp.Compare(p.Segment, at.Segment), cmp.Compare(uint64(p.Index), at.Index))
}

// lettersIn returns the places of the letters in a range, as of the last look.
func (s *waitingShard) lettersIn(r wab.Range) []deadletter.Place {
	first, _ := slices.BinarySearchFunc(s.letters, r.From, comparePlace)
	end, _ := slices.BinarySearchFunc(s.letters, r.To, comparePlace)
	return s.letters[first:end]
}

// HasLetters reports whether the last look has found a letter in a range of a shard.
func (w *Waiting) HasLetters(shard int, r wab.Range) bool {
	return len(w.shards[shard].lettersIn(r)) > 0
}

// Copied describes records of one segment that were copied before this start.
type Copied struct {
	Shard int
	Run   uint64 // of the log, which wrote the segment
	wab.Range
	Records int
}

// AccountsFor reports whether the views say what became of some copied records.
//
// The same positions may stand for other records now, or for none. That happens if the data directory is a copy or a
// restored backup, or if a power cut took records that were not synced.
func (w *Waiting) AccountsFor(c Copied) bool {
	a := w.account
	if c.Shard >= len(a.shards) {
		return false
	}
	s := a.shards[c.Shard]
	segment := segfile.Name{Number: c.From.Segment, Run: c.Run}
	history := s.log.Lineage()
	known, mayHaveMore := lineage.KnownRecords(history, segment)
	wentOnElsewhere := mayHaveMore && c.To.Index-1 > known
	if !lineage.Includes(history, segment) || wentOnElsewhere {
		return false
	}
	if len(w.shards[c.Shard].lettersIn(c.Range)) == c.Records { // All of them are still here.
		return true
	}
	gone := tally.Ranges{c.Range}.Without(w.views[c.Shard].Waiting)
	if len(gone) == 0 {
		return true
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	unproven := tally.Union(s.damagedLocked(), s.tally.Doubtful())
	keyHidesLetters := a.shards[0].tally.Store.Locked > 0
	if keyHidesLetters {
		unproven = tally.Union(unproven, s.finishedLocked())
	}
	// The source does not matter: a copy lacks what came before the sink gained a source, and the sink has counted
	// what it gave up when it lost one.
	return s.tally.CoversAnySource(gone[0].From) && !slices.ContainsFunc(gone, unproven.Overlaps)
}

// HasHidden reports whether further records wait that cannot be read at present, as for want of a key.
func (w *Waiting) HasHidden() bool {
	a := w.account
	a.mu.Lock()
	defer a.mu.Unlock()
	keyHidesLetters := a.shards[0].tally.Store.Locked > 0
	return keyHidesLetters || slices.ContainsFunc(a.shards, (*Shard).hasHiddenRecordsLocked)
}

// CountAfter counts the unfinished records of any source that lie after the ends of an earlier look. It is safe for
// concurrent use.
func (w *Waiting) CountAfter(ends []wab.Position) (n uint64) {
	a := w.account
	a.mu.Lock()
	defer a.mu.Unlock()
	for i, end := range ends {
		backlog, _ := a.shards[i].backlogLocked()
		n += backlog.Without(tally.Ranges{{To: end}}).Count()
	}
	return n
}

// Close releases the open files.
func (w *Waiting) Close() {
	for i := range w.shards {
		w.shards[i].log.close()
	}
}
