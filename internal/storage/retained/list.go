package retained

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"

	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/wab/vfs"
)

// listings is how often a directory is read to find a segment. A listing can miss a file that is being renamed, and
// a segment is renamed twice: when it is sealed, and when it is retained.
const listings = 3

// Shard is the contents of a shard's directory.
type Shard struct {
	Number   int
	Horizon  Horizon
	Segments []Segment // retained or still in the log, in ascending order
	// Shadowed has the segments whose number is taken by one of Segments, as after a merge of two data directories.
	Shadowed []Segment
}

// List returns the shards of a data directory. It is safe while another process has the log open.
func List(fsys vfs.FS) ([]Shard, error) {
	entries, err := fsys.ReadDir(".")
	if err != nil {
		return nil, fmt.Errorf("list the data directory: %w", err)
	}
	var all []Shard
	for _, e := range entries {
		number, ok := segfile.ParseShardDir(e.Name)
		if !ok || !e.Mode.IsDir() {
			continue
		}
		shard, err := listShard(fsys, number)
		if err != nil {
			return nil, err
		}
		all = append(all, shard)
	}
	return all, nil
}

func listShard(fsys vfs.FS, number int) (Shard, error) {
	shard := Shard{Number: number}
	found := map[string]Segment{} // by address
	for range listings {
		entries, err := fsys.ReadDir(segfile.ShardDir(number))
		if err != nil {
			return shard, fmt.Errorf("list the segments: %w", err)
		}
		// A later horizon could name a segment that is too new for all listings to have seen.
		needsHorizon := !shard.Horizon.Exists()
		for _, e := range entries {
			if s, ok := parseSegment(number, e.Name); ok && e.Mode.IsRegular() {
				s.Size = e.Size
				found[s.Address()] = s
			} else if h, ok := parseHorizon(e.Name); ok && needsHorizon {
				shard.Horizon = shard.Horizon.merge(h)
			}
		}
	}
	for _, s := range slices.SortedFunc(maps.Values(found), listOrder) {
		if n := len(shard.Segments); n > 0 && shard.Segments[n-1].Number == s.Number {
			shard.Shadowed = append(shard.Shadowed, s)
		} else {
			shard.Segments = append(shard.Segments, s)
		}
	}
	return shard, nil
}

// listOrder sorts by number. Among equal numbers, a segment in the log comes first, because its Last is 0.
func listOrder(a, b Segment) int {
	return cmp.Or(cmp.Compare(a.Number, b.Number), cmp.Compare(a.Last, b.Last), cmp.Compare(a.Run, b.Run))
}

// Infos is like segfile.List for the retained segments.
func Infos(fsys vfs.FS) ([]segfile.Info, error) {
	shards, err := List(fsys)
	if err != nil {
		return nil, err
	}
	var all []segfile.Info
	for _, shard := range shards {
		for _, s := range slices.Concat(shard.Segments, shard.Shadowed) {
			if !s.Retained {
				continue
			}
			info, err := segfile.Open(fsys, segfile.Info{
				Name: s.Path, Address: s.Address(), Shard: s.Shard, Number: s.Number, Bytes: s.Size,
			})
			if errors.Is(err, fs.ErrNotExist) {
				continue
			}
			if err != nil {
				info.Problem = err.Error() // segfile.Walk reports it
			}
			info.Sealed = info.Records > 0 // a file that was retired after a failed write has no footer
			all = append(all, info)
		}
	}
	return all, nil
}

// FollowRenames returns a view of a data directory in which OpenRead finds a segment that was sealed or retained
// after it was listed.
func FollowRenames(fsys vfs.FS) vfs.FS { return following{fsys} }

type following struct{ vfs.FS }

func (f following) OpenRead(name string) (vfs.File, error) {
	file, err := f.FS.OpenRead(name)
	shard, inShard := segfile.ParseShardDir(path.Dir(name))
	wanted, isSegment := parseSegment(shard, path.Base(name))
	if !errors.Is(err, fs.ErrNotExist) || !inShard || !isSegment || wanted.Retained {
		return file, err
	}
	file, err = f.FS.OpenRead(wanted.Address())
	if !errors.Is(err, fs.ErrNotExist) {
		return file, err
	}
	entries, listErr := f.ReadDir(path.Dir(name))
	if listErr != nil {
		return nil, listErr
	}
	for _, e := range entries {
		if s, ok := parseSegment(shard, e.Name); ok && s.Number == wanted.Number && s.Run == wanted.Run {
			return f.FS.OpenRead(s.Path)
		}
	}
	return nil, err
}
