package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/weir-agent/weir/internal/storage/quarantine"
	"github.com/weir-agent/weir/internal/storage/retained"
	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/wab/vfs"
)

// Use lists the files that need a key, by their paths in the data directory.
type Use struct {
	Segments, Letters, Quarantine []string
	// Records counts the records under the key in Segments and Quarantine, delivered or not.
	Records uint64
}

func (u Use) String() string {
	return fmt.Sprintf("%d records in %d segments and %d quarantined segments, and %d files of dead letters",
		u.Records, len(u.Segments), len(u.Quarantine), len(u.Letters))
}

// Uses holds the use of each key, by its id.
type Uses map[uint32]Use

// IDs returns the ids in ascending order.
func (u Uses) IDs() []uint32 { return slices.Sorted(maps.Keys(u)) }

// KeyName returns a key's id as users see it.
func KeyName(id uint32) string { return fmt.Sprintf("%08x", id) }

// Depth says how much of each file is read.
type Depth int

const (
	// FirstGroup finds the key that a file begins with. It counts only the records of that group.
	FirstGroup Depth = iota
	// Whole finds every key.
	Whole
	// WithRetained is like Whole, and includes retained segments, which only a replay reads.
	WithRetained
)

// Keys returns the keys that the files of a data directory need and codec lacks. With a nil codec, that
// is all of them. After an error the result covers the files that could be read.
func Keys(fsys vfs.FS, codec *segment.Codec, depth Depth) (Uses, error) {
	shards, rest, err := directories(fsys)
	if depth == WithRetained {
		fsys = retained.FollowRenames(fsys)
	}
	uses := Uses{}
	for _, dir := range slices.Concat(shards, rest) { // the way that records move
		err = errors.Join(err, uses.AddDir(fsys, dir, codec, depth))
	}
	return uses, err
}

// KeysOutsideLog is like Keys for the whole of the quarantine and the dead letters.
func KeysOutsideLog(fsys vfs.FS, codec *segment.Codec) (Uses, error) {
	_, rest, err := directories(fsys)
	uses := Uses{}
	for _, dir := range rest {
		err = errors.Join(err, uses.AddDir(fsys, dir, codec, Whole))
	}
	return uses, err
}

// directories returns the directories of the shards, and the others that hold records.
func directories(fsys vfs.FS) (shards, rest []string, err error) {
	top, err := fsys.ReadDir(".")
	if err != nil {
		return nil, nil, fmt.Errorf("list the data directory: %w", err)
	}
	rest = []string{quarantine.Dir}
	for _, e := range top {
		_, isShard := segfile.ParseShardDir(e.Name)
		_, isLetters := ParseDeadLetterDir(e.Name)
		switch {
		case !e.Mode.IsDir():
		case isShard:
			shards = append(shards, e.Name)
		case isLetters:
			rest = append(rest, e.Name)
		}
	}
	return shards, rest, nil
}

// AddDir is like Keys for one directory within the data directory.
func (u Uses) AddDir(fsys vfs.FS, dir string, codec *segment.Codec, depth Depth) error {
	entries, err := fsys.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	_, isLetters := ParseDeadLetterDir(dir)
	for _, e := range entries {
		forDelivery := slices.Contains([]string{".wab", ".sealed", ".segment", ".log"}, path.Ext(e.Name))
		forReplay := depth == WithRetained && retained.IsSegment(e.Name)
		if !forDelivery && !forReplay {
			continue
		}
		name := path.Join(dir, e.Name)
		counts, failed := lockedRecords(fsys, name, codec, depth)
		if stem, active := strings.CutSuffix(name, segfile.ActiveSuffix); active && errors.Is(failed, fs.ErrNotExist) {
			counts, failed = lockedRecords(fsys, stem+segfile.SealedSuffix, codec, depth)
		}
		if failed != nil && !errors.Is(failed, fs.ErrNotExist) {
			err = errors.Join(err, fmt.Errorf("read %s: %w", name, failed))
		}
		for id, n := range counts {
			use := u[id]
			switch {
			case isLetters:
				use.Letters = append(use.Letters, name)
			case dir == quarantine.Dir:
				use.Quarantine, use.Records = append(use.Quarantine, name), use.Records+n
			default:
				use.Segments, use.Records = append(use.Segments, name), use.Records+n
			}
			u[id] = use
		}
	}
	return err
}

// lockedRecords counts the records of a file in the segment format that codec lacks the key for.
func lockedRecords(fsys vfs.FS, name string, codec *segment.Codec, depth Depth) (map[uint32]uint64, error) {
	file, err := fsys.OpenRead(name)
	if err != nil {
		return nil, err
	}
	defer file.Close() // read only
	size, err := file.Size()
	if err != nil {
		return nil, err
	}
	head := make([]byte, segment.HeaderBytes+segment.GroupHeaderBytes)
	if _, err := segfile.ReadFull(file, head, 0, false); err != nil {
		return nil, err
	}
	h, _, err := segment.ParseHeader(head[:segment.HeaderBytes])
	if errors.Is(err, segment.ErrVersion) {
		return nil, err
	} else if err != nil {
		h.Nonce, h.Extended = segment.FindNonce(head[segment.HeaderBytes:], nil, size)
	}
	if !h.Extended {
		return nil, nil
	}
	w := segfile.Window{File: file, Scanner: segment.NewScanner(h.Nonce, segment.HeaderBytes, 1, size)}
	w.Scanner.Codec = codec
	counts := map[uint32]uint64{}
	for {
		it, err := w.Next()
		if locked, ok := errors.AsType[*segment.MissingKeyError](err); ok {
			w.Scanner.GiveUp()
			it, err = w.Next()
			counts[locked.ID] += it.Lost
		}
		if err != nil || depth == FirstGroup || it.Kind != segment.Record && it.Kind != segment.Damage {
			return counts, err
		}
	}
}
