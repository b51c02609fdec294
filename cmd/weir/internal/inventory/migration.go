package inventory

import (
	"errors"
	"slices"

	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/engine/account"
	"github.com/weir-agent/weir/internal/engine/datadir"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/segfile"
	"github.com/weir-agent/weir/wab/segment"
	"github.com/weir-agent/weir/wab/vfs"
)

// Migration is what a start does to the DLQ of a sink that is removed, or that loses or shares a source.
type Migration struct {
	Sink    string
	Removed bool
	// Spilled, Parked and Dead count the letters that leave the queue. Parked includes the requeued ones.
	Spilled, Parked, Dead int64
	// Staying counts the dead letters of those sources that do not.
	Staying int64
	// Gains counts the spilled records that each other sink gets, by its name.
	Gains map[string]int64
}

// Migrations predicts them for a start with a plan. After an error, the result has the letters that could be read.
func Migrations(data vfs.FS, plan *Plan, codec *segment.Codec) (all []Migration, err error) {
	cfg := &plan.Config
	sinks := cfg.AllSinks()
	former, unread := datadir.Cursors(data)
	inLog, unlisted := notPassed(data)
	var successors []*account.Successor
	kept := map[string]record.SourceSet{}
	var cursors []string
	mayBackfill := false
	for _, s := range sinks {
		cursors = append(cursors, cfg.CursorName(s))
		kept[s.Name] = cfg.SourcesFor(s, plan.Numbers)
		successors = append(successors, account.NewSuccessor(kept[s.Name], cfg.DrainOf(s), former[cfg.CursorName(s)], inLog))
		mayBackfill = mayBackfill || successors[len(successors)-1].MayLack()
	}
	mayBeRenamed := func(s *config.Sink) bool { return datadir.MayBeRenamed(cfg.CursorName(s), former, cursors) }
	names, err := datadir.Queues(data)
	for _, name := range names {
		sources, isConfigured := kept[name]
		if isConfigured && sources.All() && !mayBackfill {
			continue
		}
		queue, failed := OpenQueue(cfg.WAB.Dir, name, codec)
		if failed != nil {
			err = errors.Join(err, failed)
			continue
		}
		h := Migration{Sink: name, Removed: !isConfigured, Gains: map[string]int64{}}
		keeps := func(source record.Source) bool { return isConfigured && sources.Has(source) }
		for t, damage := range account.Transfers(queue.All(), keeps, successors) {
			if damage != nil {
				failed = damage
				continue
			}
			h.count(&t, func(successor int) string { return sinks[successor].Name })
		}
		if isConfigured && mayBackfill {
			h.countCopies(queue, sources, backfilledFrom(cfg, name, successors, mayBeRenamed))
		}
		queue.Close()
		if h.Spilled+h.Parked+h.Dead+h.Staying > 0 || len(h.Gains) > 0 {
			all = append(all, h)
		}
		err = errors.Join(err, failed)
	}
	if len(all) > 0 { // otherwise the cursors and segments do not matter
		err = errors.Join(err, unread, unlisted)
	}
	return all, err
}

func (h *Migration) count(t *account.Transfer, nameOf func(successor int) string) {
	if t.Stays {
		h.Staying++
		return
	}
	switch t.Was {
	case deadletter.Dead:
		h.Dead++
	case deadletter.Requeued, deadletter.Failed, deadletter.Blocked:
		h.Parked++
	case deadletter.Spilled:
		h.Spilled++
		for _, successor := range t.To {
			h.Gains[nameOf(successor)]++
		}
	}
}

// backfilledFrom returns, by name, the sinks that can get copies from the configured sink called origin.
func backfilledFrom(cfg *config.Config, origin string, successors []*account.Successor,
	mayBeRenamed func(*config.Sink) bool,
) map[string]*account.Successor {
	sinks := cfg.AllSinks()
	from := sinks[slices.IndexFunc(sinks, func(s *config.Sink) bool { return s.Name == origin })]
	takers := map[string]*account.Successor{}
	for i, s := range sinks {
		isLeftOut := mayBeRenamed(s) && !account.HasSameKeys(cfg.DrainOf(from), cfg.DrainOf(s))
		if s.Name != origin && !isLeftOut {
			takers[s.Name] = successors[i]
		}
	}
	return takers
}

// countCopies counts the spilled records that stay in the queue, and that a backfill copies.
func (h *Migration) countCopies(queue *account.Stored, kept record.SourceSet, takers map[string]*account.Successor) {
	for letter, err := range queue.All() {
		if err != nil || letter.Kind() != deadletter.Spilled || !kept.Has(letter.Source) { // the caller has the error
			continue
		}
		for name, taker := range takers {
			if taker.Lacks(&letter) {
				h.Gains[name]++
			}
		}
	}
}

// notPassed returns a function that reports whether the log has the record of a letter at or after its cursor.
func notPassed(data vfs.FS) (func(*deadletter.Letter) bool, error) {
	segments, err := segfile.List(data)
	cursorOf := map[string]segfile.Position{} // by the address of a segment
	byShard := map[int]segfile.Position{}
	for _, info := range segments {
		if _, known := byShard[info.Shard]; !known {
			log, _, _ := datadir.ShardCursors(data, info.Shard) // without a cursor, the log has passed nothing
			byShard[info.Shard] = log.Next
		}
		cursorOf[info.Address] = byShard[info.Shard]
	}
	var places account.Places
	return func(l *deadletter.Letter) bool {
		cursor, exists := cursorOf[l.Segment]
		_, pos, _ := places.Of(&l.Coordinate)
		return exists && !pos.Before(cursor)
	}, err
}
