package inventory

import (
	"errors"
	"io/fs"
	"slices"
	"strings"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/engine/account"
	"github.com/weir-agent/weir/engine/datadir"
	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/wab/record"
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
	// Copies has, by the same names, the letters of all kinds that stay in the queue, and that a backfill copies.
	Copies map[string]Amount
}

// Amount is a number of records, and the size of their payloads.
type Amount struct{ Records, Bytes int64 }

// Migrations predicts them. After an error, the result has the letters that could be read.
func (c *SinkChange) Migrations() (all []Migration, err error) {
	mayBackfill := slices.ContainsFunc(c.Successors, (*account.Successor).MayLack)
	add := func(h Migration, queueName string, origin account.Origin, keeps func(record.Source) bool) {
		queue, failed := c.queue(queueName)
		if failed == nil {
			h.Gains = map[string]int64{}
			h.Copies = map[string]Amount{}
			failed = c.countLetters(&h, queue, origin, keeps)
		}
		if h.Spilled+h.Parked+h.Dead+h.Staying > 0 || len(h.Copies) > 0 {
			all = append(all, h)
		}
		if !errors.Is(failed, fs.ErrNotExist) { // a new sink has no queue
			err = errors.Join(err, failed)
		}
	}
	for i, s := range c.Sinks {
		if !s.Sources.All() || mayBackfill {
			origin := account.Origin{Options: c.config.DrainOf(c.config.AllSinks()[i])}
			add(Migration{Sink: s.Name}, s.QueueName(), origin, s.Sources.Has)
		}
	}
	for _, name := range c.RemovedQueues {
		add(Migration{Sink: name, Removed: true}, name, account.Origin{}, func(record.Source) bool { return false })
	}
	slices.SortFunc(all, func(a, b Migration) int { return strings.Compare(a.Sink, b.Sink) })
	if len(all) > 0 { // otherwise the cursors and segments do not matter
		err = errors.Join(err, c.Unread)
	}
	return all, err
}

// countLetters counts the letters that leave a queue, and the copies of those that its sink keeps.
func (c *SinkChange) countLetters(h *Migration, queue *account.Stored, origin account.Origin,
	keeps func(record.Source) bool,
) (unread error) {
	for t, err := range account.Transfers(queue.All(), keeps, c.Successors) {
		if err != nil {
			unread = err
			continue
		}
		h.count(&t, func(successor int) string { return c.Sinks[successor].Name })
	}
	for i, s := range c.Sinks {
		if !c.Successors[i].MayLack() || !slices.Contains(s.CopiesFrom, h.Sink) {
			continue
		}
		for letter, err := range queue.All() {
			if err == nil && keeps(letter.Source) && c.Successors[i].Copies(&letter, origin) {
				h.countCopy(s.Name, &letter)
			}
		}
	}
	return unread
}

func (h *Migration) countCopy(to string, letter *deadletter.Letter) {
	before := h.Copies[to]
	h.Copies[to] = Amount{Records: before.Records + 1, Bytes: before.Bytes + int64(len(letter.Payload))}
	if letter.Kind() == deadletter.Spilled {
		h.Gains[to]++
	}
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
