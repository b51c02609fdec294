package account

import (
	"iter"
	"slices"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/delivery/autorequeue"
	"github.com/weir-agent/weir/internal/storage/cursorfile"
	"github.com/weir-agent/weir/internal/storage/lineage"
	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// When a sink is removed or loses a source, its records in the log go to the sinks that take their source, unless
// those have them. Its letters must fare the same, or a spill would cause duplicates and break the order of a key.
//
//	a letter that is   goes to each sink that takes its source,                 and is then
//	spilled, blocked   unless the sink has its own copy                         the same
//	failed             unless the sink has had the record, or keeps an order    requeued
//	                   and has its own copy
//	requeued by weir   unless the sink has had the record                       the same
//	requeued           unless the sink keeps an order, and has had the record   the same
//	dead               unless the sink has its own copy; but only if it holds   the same
//	                   back its key at one of them, and otherwise it stays
//
// A sink has its own copy if the record waits for it in the log, or if its cursor proves that it has finished the
// record. Without proof it gets the letter. It has not had a record that it has given up, or that is in its own DLQ.

// Successor is a sink that may get the letters of another. It is not safe for concurrent use.
type Successor struct {
	// GotSpilled, unless it is nil, is given the shard of each spilled letter that Migrate adds.
	GotSpilled func(shards []int)
	// Letters, unless it is nil, is the sink's own DLQ.
	Letters interface{ Has(record.ID) bool }

	account       *Account // nil after NewSuccessor
	sources       record.SourceSet
	keepsOrder    bool
	deadBlocksKey bool
	isStrict      bool // it orders all records of a shard, and not those of each key
	inLog         func(*deadletter.Letter) bool
	gained        func(shard int) tally.SourceBits
	histories     map[int][]history // by shard
	places        Places
}

// history is what a cursor says about the past of its sink.
type history struct {
	cursor cursorfile.State
	tally  tally.Tally
}

// NewSuccessor describes a sink that starts with the given sources and options. former has its cursors as the last run
// stored them, and gains the sources whose earlier records it lacks.
// inLog reports whether the log has the record of a letter, and has not passed it.
func NewSuccessor(sources record.SourceSet, o drain.Options, former map[int]cursorfile.State,
	gains tally.SourceBits, inLog func(*deadletter.Letter) bool,
) *Successor {
	h := &Successor{
		sources: sources, inLog: inLog, histories: map[int][]history{},
		keepsOrder:    KeepsOrder(o),
		deadBlocksKey: DeadBlocksKey(o),
		isStrict:      o.NeverOvertake && o.OrderKey == "",
		gained:        func(int) tally.SourceBits { return gains },
	}
	for shard, cursor := range former {
		t, ok := tally.Of(cursor)
		// A start stores new routes before their tally. The old tally would claim the records of a gained source.
		isOfOtherRoutes := len(cursor.Routes) > 0 && hashOf(tally.SourcesOf(cursor)) != t.Sources
		if ok && !isOfOtherRoutes {
			h.histories[shard] = append(h.histories[shard], history{cursor, t})
		}
	}
	return h
}

// Successor is NewSuccessor for the present state of an open account.
func (a *Account) Successor(o drain.Options) *Successor {
	a.mu.Lock()
	defer a.mu.Unlock()
	backlogs := a.backlogsLocked()
	var places Places
	h := NewSuccessor(a.opts.Sources, o, a.opts.Former, tally.SourceBits{}, func(l *deadletter.Letter) bool {
		shard, pos, ok := places.Of(&l.Coordinate)
		if !ok || shard >= len(a.shards) {
			return false
		}
		s := a.shards[shard]
		return backlogs[s].Has(pos) && s.takes(l.Source, pos) && !s.isForeign(l.Segment)
	})
	h.account = a
	h.Letters = a.opts.Letters
	gained := map[int]tally.SourceBits{}
	h.gained = func(shard int) tally.SourceBits { return gained[shard] }
	for _, s := range a.shards { // what it has finished since the start
		for i := range h.histories[s.number] { // this start may have found a reason to doubt the stored lapses
			h.histories[s.number][i].tally.Lapses = nil
		}
		at, _ := s.Cursor()
		gained[s.number] = s.tally.Gained
		now := history{cursorfile.State{Next: at, Finished: s.Finished(), Lineage: s.log.Lineage()}, s.tally.Clone()}
		h.histories[s.number] = append(h.histories[s.number], now)
	}
	return h
}

// inLine returns a letter that has held back later records at another sink, in the form that does so at h. A strict
// sink sends a requeued letter out of turn, so it gets a blocked one.
func (h *Successor) inLine(l deadletter.Letter) deadletter.Letter {
	if h.isStrict {
		l.Reason = autorequeue.Unmark(l.Reason)
		return l.As(deadletter.Blocked)
	}
	l.Reason = autorequeue.Mark(l.Reason)
	return l.As(deadletter.Requeued)
}

// isAutoRequeued reports whether a letter is requeued, although no operator has asked for its record again.
func isAutoRequeued(l *deadletter.Letter) bool {
	return l.Kind() == deadletter.Requeued && autorequeue.IsMarked(l.Reason)
}

func (h *Successor) hasOwnCopy(l *deadletter.Letter) bool {
	shard, pos, ok := h.places.Of(&l.Coordinate)
	finished := func(past history) bool { return past.provesFinished(l.Source, pos, h.places.Run()) }
	return ok && (slices.ContainsFunc(h.histories[shard], finished) || h.inLog(l))
}

// WouldRewind reports whether the sink keeps an order and has had the record of l, or is about to get it from the
// log. A requeued letter would then arrive after later records of its key, and leave the endpoint with stale data.
func (h *Successor) WouldRewind(l *deadletter.Letter) bool {
	return h.keepsOrder && h.sources.Has(l.Source) && h.hasHad(l)
}

func (h *Successor) hasHad(l *deadletter.Letter) bool {
	if !h.hasOwnCopy(l) {
		return false
	}
	if h.Letters != nil && h.Letters.Has(l.ID) {
		return false
	}
	shard, pos, _ := h.places.Of(&l.Coordinate)
	return !slices.ContainsFunc(h.histories[shard], func(past history) bool { return past.mayHaveGivenUp(pos) })
}

// mayHaveGivenUp includes the spans whose details are forgotten, because those prove no delivery.
func (h *history) mayHaveGivenUp(pos wab.Position) bool {
	givenUp := h.tally.Ranges(tally.Dropped, tally.Damaged, tally.Expired, tally.Discarded, tally.OverLimit, tally.Mixed)
	return givenUp.Has(pos)
}

// provesFinished reports whether the sink took the source of a record when its cursor passed that record, or
// has inherited the record since. It may have lost the source in between.
func (h *history) provesFinished(source record.Source, pos wab.Position, run uint64) bool {
	isRoute := func(r cursorfile.Route) bool { return r.Source == uint64(source) }
	tookSource := len(h.cursor.Routes) == 0 || slices.ContainsFunc(h.cursor.Routes, isRoute)
	isKnown := h.tally.Covers(source, pos) || h.tally.HasInherited(pos)
	isFinished := tookSource && isKnown && !h.cursor.Needs(source, pos)
	return h.isOfThisLog(pos, run) && (isFinished || h.tally.HadBeforeLapse(source, pos))
}

// isOfThisLog reports whether pos means the record that run wrote there. A merged directory can have another one.
func (h *history) isOfThisLog(pos wab.Position, run uint64) bool {
	if h.tally.HasRun(run) {
		return true
	}
	// The tally lacks a run that was killed before its first save, but the next start has found its segments.
	name := segfile.Name{Number: pos.Segment, Run: run}
	known, mayHaveMore := lineage.KnownRecords(h.cursor.Lineage, name)
	wasWrittenElsewhere := mayHaveMore && pos.Index > known
	return lineage.Includes(h.cursor.Lineage, name) && !wasWrittenElsewhere
}

// Transfer is what becomes of one letter.
type Transfer struct {
	Letter deadletter.Letter // as the successors get it
	Was    deadletter.Kind
	To     []int // indexes of the successors; empty if all have their own copy
	Stays  bool  // no successor takes it
}

// Transfers applies the table to the letters of a sink that now takes only the sources for which keeps is true.
func Transfers(letters iter.Seq2[deadletter.Letter, error], keeps func(record.Source) bool, successors []*Successor,
) iter.Seq2[Transfer, error] {
	return func(yield func(Transfer, error) bool) {
		for l, err := range letters {
			var t Transfer
			if err == nil && keeps(l.Source) {
				continue
			} else if err == nil {
				t = transfer(l, successors)
			}
			if !yield(t, err) {
				return
			}
		}
	}
}

func transfer(l deadletter.Letter, successors []*Successor) Transfer {
	t := Transfer{Letter: l, Was: l.Kind(), Stays: true}
	blocksKey := false
	for i, h := range successors {
		if !h.sources.Has(l.Source) {
			continue
		}
		t.Stays = false
		if h.needs(&l) {
			t.To = append(t.To, i)
			blocksKey = blocksKey || h.deadBlocksKey
		}
	}
	if t.Was == deadletter.Failed {
		t.Letter = l.As(deadletter.Requeued)
	}
	if t.Was == deadletter.Dead && !blocksKey {
		t.To = nil
		t.Stays = true
	}
	return t
}

func (h *Successor) needs(l *deadletter.Letter) bool {
	switch l.Kind() {
	case deadletter.Requeued:
		if isAutoRequeued(l) {
			return !h.hasHad(l)
		}
		return !h.WouldRewind(l)
	case deadletter.Failed:
		if !h.keepsOrder {
			return !h.hasHad(l)
		}
	case deadletter.Dead, deadletter.Blocked, deadletter.Spilled:
	}
	return !h.hasOwnCopy(l)
}

// ToMigrate iterates over the letters of an open store that Transfers may move, in the order of the log.
func ToMigrate(store *deadletter.Store, successors []*Successor) iter.Seq2[deadletter.Letter, error] {
	if slices.ContainsFunc(successors, func(h *Successor) bool { return h.deadBlocksKey }) {
		return inLogOrder(store)
	}
	return store.InLogOrder(deadletter.Requeued, deadletter.Failed, deadletter.Blocked, deadletter.Spilled)
}
