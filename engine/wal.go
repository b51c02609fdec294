package engine

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/weir-agent/weir/engine/account"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// This file has all that a caller may do with the WAL. It may append records, and read figures. Only the engine moves
// cursors, sets limits and closes the WAL. All of these methods may also be called from Options.Sinks.

// Writable returns the shards to which the caller's sources append.
func (e *Engine) Writable() []*wab.Shard { return e.wal.Writable() }

// Instance returns the number that identifies the data directory.
func (e *Engine) Instance() uint64 { return e.wal.Instance() }

// MaxBytes returns the present size limit of the WAL.
func (e *Engine) MaxBytes() int64 { return e.wal.MaxBytes() }

// UsedBytes returns the part of MaxBytes that is in use.
func (e *Engine) UsedBytes() int64 { return e.wal.UsedBytes() }

// LowSpace reports whether the file system is so full that the WAL refuses records.
func (e *Engine) LowSpace() bool { return e.wal.LowSpace() }

// Retained returns the size of the delivered segments that are kept for a replay, and how far back they reach.
func (e *Engine) Retained() (bytes int64, since time.Time) { return e.wal.Retained() }

// SetRetention changes Options.WAL.Retention.
func (e *Engine) SetRetention(period time.Duration) { e.wal.SetRetention(period) }

// ShardStats returns the statistics of each shard. Its cursor is that of the sink which is furthest behind.
func (e *Engine) ShardStats() (all []wab.Stats) {
	for _, shard := range e.wal.Shards() {
		all = append(all, shard.Stats())
	}
	return all
}

// Cursors returns, for each shard, the position of the first record that some sink has not finished.
func (e *Engine) Cursors() (all []wab.Position) {
	for _, shard := range e.wal.Shards() {
		next, _ := shard.Cursor()
		all = append(all, next)
	}
	return all
}

// SegmentStates describes up to limit segments of a shard.
func (e *Engine) SegmentStates(shard, limit int) []wab.SegmentState {
	return e.wal.Shards()[shard].SegmentStates(limit)
}

// CountRecords reads the WAL, and counts the waiting records whose source matches.
func (e *Engine) CountRecords(match func(record.Source) bool) (uint64, error) {
	return account.CountInLog(e.data, e.wal, match)
}

// Writers returns how many producers the WAL tracks for deduplication, and how many it has had to forget.
func (e *Engine) Writers() (known int, displaced uint64) { return e.wal.Writers() }

// Names returns the named producers.
func (e *Engine) Names() []wab.Name { return e.wal.Shards()[0].Names("") }

// Forget removes the progress of producers, like wab.Log.Forget.
func (e *Engine) Forget(writers ...wab.Writer) error { return e.wal.Forget(writers...) }

// Erase removes delivered records from the WAL's files, like wab.Log.Erase.
func (e *Engine) Erase(ctx context.Context, until time.Time) error { return e.wal.Erase(ctx, until) }

// Seal seals the active segment of every shard.
func (e *Engine) Seal() error {
	var errs []error
	for i, shard := range e.wal.Writable() {
		err := shard.Seal()
		if errors.Is(err, wab.ErrFull) || errors.Is(err, wab.ErrNoSpace) {
			err = fmt.Errorf("%w. Sealing needs room for the next segment; weir status says how to free some", err)
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("shard %d: %w", i, err))
		}
	}
	return errors.Join(errs...)
}
