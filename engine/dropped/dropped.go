// Package dropped remembers which dead letters an operator has dropped, for as long as their segments are on the
// disk. A replay must not send those records, and the sink's tally has room for only a few ranges.
//
// This package is not promised to other programs: see docs/reference/compatibility.md.
//
// The list is an ordinary dead-letter store inside the sink's own. Its letters have a coordinate, and no payload of
// the record.
package dropped

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"math"
	"path"
	"path/filepath"
	"slices"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/engine/account"
	"github.com/weir-agent/weir/engine/datadir"
	"github.com/weir-agent/weir/internal/storage/retained"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/vfs"
)

// chunkLetters limits the memory of one write.
const chunkLetters = 16 << 10

func dirOf(sink string) string { return path.Join(datadir.DeadLetterDir(sink), "dropped") }

// Note counts and remembers letters that an open sink is about to drop. Calls must not overlap.
func Note(log *slog.Logger, a *account.Account, dataPath, sink string, letters []record.Coordinate) {
	a.Leaving(tally.Dropped, letters)
	if err := Add(dataPath, sink, letters); err != nil { // dropping letters may be the way to free space
		log.Warn("cannot list the dropped dead letters; a replay may send some of them", "error", err)
	}
}

// Add remembers letters of a sink, and forgets those whose segments are gone. Calls must not overlap.
func Add(dataPath, sink string, letters []record.Coordinate) error {
	data, err := vfs.OpenDir(dataPath)
	if err != nil {
		return err
	}
	defer data.Close() // it has no buffered state
	shards, err := retained.List(data)
	if err != nil {
		return err
	}
	onDisk := map[string]bool{}
	for _, shard := range shards {
		for _, s := range shard.Segments {
			onDisk[s.Address()] = true
		}
	}
	if err := vfs.MkdirDurable(data, dirOf(sink)); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return withStore(dataPath, sink, deadletter.Options{MaxBytes: math.MaxInt64}, func(store *deadletter.Store) error {
		return update(store, letters, onDisk)
	})
}

func update(store *deadletter.Store, letters []record.Coordinate, onDisk map[string]bool) error {
	ctx := context.Background() // the drop goes ahead even if its client has left
	var expired []record.ID
	for letter, err := range store.List() {
		if err == nil && !onDisk[letter.Segment] {
			expired = append(expired, letter.ID)
		}
	}
	if _, err := store.Drop(ctx, expired...); err != nil {
		return err
	}
	placeholder := []byte{0} // a payload cannot be empty
	for chunk := range slices.Chunk(letters, chunkLetters) {
		var entries []deadletter.Letter
		for _, c := range chunk {
			if onDisk[c.Segment] {
				entry := record.Record{Coordinate: c, Payload: placeholder}
				entries = append(entries, deadletter.Letter{Record: entry, Died: time.Now()})
			}
		}
		if err := store.Add(ctx, entries...); err != nil {
			return err
		}
	}
	return nil
}

// Read returns the positions of a sink's dropped letters, by shard. It is safe while the daemon runs.
func Read(dataPath, sink string) (map[int]tally.Ranges, error) {
	found := map[int][]wab.Range{}
	err := withStore(dataPath, sink, deadletter.Options{ReadOnly: true}, func(store *deadletter.Store) error {
		for letter, err := range store.List() {
			if err == nil { // otherwise the tally may still know it
				shard, pos, _ := account.Place(letter.Segment, letter.Index)
				found[shard] = append(found[shard], tally.Run(pos, 1))
			}
		}
		return nil
	})
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read the list of dropped dead letters: %w", err)
	}
	byShard := map[int]tally.Ranges{}
	for shard, ranges := range found {
		byShard[shard] = tally.Union(ranges)
	}
	return byShard, nil
}

func withStore(dataPath, sink string, o deadletter.Options, use func(*deadletter.Store) error) error {
	dir, err := vfs.OpenDir(filepath.Join(dataPath, dirOf(sink)))
	if err != nil {
		return err
	}
	store, err := deadletter.Open(dir, o)
	if err != nil {
		return errors.Join(err, dir.Close())
	}
	err = use(store)
	return errors.Join(err, store.Close(), dir.Close())
}
