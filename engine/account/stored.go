package account

import (
	"errors"
	"iter"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab/vfs"
)

// Stored is a snapshot of a sink's dead-letter store, for a reader other than the daemon that owns it. That daemon may
// be running.
type Stored struct {
	dir   *vfs.Dir
	store *deadletter.Store
}

// OpenStored opens the store in a directory. The error wraps fs.ErrNotExist if the sink has never run.
func OpenStored(path string, codec *segment.Codec) (*Stored, error) {
	dir, err := vfs.OpenDir(path)
	if err != nil {
		return nil, err
	}
	store, err := deadletter.Open(dir, deadletter.Options{Codec: codec, ReadOnly: true})
	if err != nil {
		return nil, errors.Join(err, dir.Close())
	}
	return &Stored{dir: dir, store: store}, nil
}

// Close cannot fail in a way that matters, because nothing was written.
func (s *Stored) Close() {
	_ = s.store.Close()
	_ = s.dir.Close()
}

// Undelivered counts the letters that can be read. The iterators report those that cannot.
func (s *Stored) Undelivered() Undelivered { return OfRemoved(s.store) }

// All iterates over the letters of all kinds, in no particular order. Damage and missing keys are errors.
func (s *Stored) All() iter.Seq2[deadletter.Letter, error] { return s.store.List() }

// InLogOrder is like All, by shard and in the order of the log.
func (s *Stored) InLogOrder() iter.Seq2[deadletter.Letter, error] {
	return s.store.InLogOrder(deadletter.Dead, deadletter.Requeued, deadletter.Failed, deadletter.Blocked,
		deadletter.Spilled)
}

// Positions returns, by shard, where the log had the letters that want selects. After an error, the result has those
// that could be read.
func (s *Stored) Positions(want func(*deadletter.Letter) bool) (map[int]tally.Ranges, error) {
	var unread error
	var places Places
	byShard := map[int]tally.Ranges{}
	for letter, err := range s.All() {
		if err != nil {
			unread = err
		} else if shard, pos, ok := places.Of(&letter.Coordinate); ok && want(&letter) {
			byShard[shard] = append(byShard[shard], tally.Run(pos, 1))
		}
	}
	for shard, positions := range byShard {
		byShard[shard] = tally.Union(positions)
	}
	return byShard, unread
}
