package datadir

import (
	"errors"
	"fmt"
	"path"
	"strconv"
	"strings"

	"github.com/weir-agent/weir/internal/storage/cursorfile"
	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/wab/vfs"
)

// Cursors returns the stored cursors of the sinks that weir last ran with, by name and shard. After an error the
// result has the shards that could be read.
func Cursors(fsys vfs.FS) (map[string]map[int]cursorfile.State, error) {
	ofLog, all, err := AllCursors(fsys)
	if len(all) == 0 {
		all[LogCursor] = ofLog
	}
	return all, err
}

// AllCursors is like Cursors, but always returns both the log's own cursors and the named ones.
func AllCursors(fsys vfs.FS) (ofLog map[int]cursorfile.State, named map[string]map[int]cursorfile.State, err error) {
	dirs, _, err := directories(fsys)
	named = map[string]map[int]cursorfile.State{}
	ofLog = map[int]cursorfile.State{}
	for _, dir := range dirs {
		shard, _ := segfile.ParseShardDir(dir)
		log, sinks, failed := ShardCursors(fsys, shard)
		if failed != nil {
			err = errors.Join(err, failed)
			continue
		}
		ofLog[shard] = log
		for name, st := range sinks {
			if named[name] == nil {
				named[name] = map[int]cursorfile.State{}
			}
			named[name][shard] = st
		}
	}
	return ofLog, named, err
}

// CursorFile returns the path of a cursor that Cursors has found.
func CursorFile(name string, shard int) string {
	if name == LogCursor {
		return path.Join(segfile.ShardDir(shard), "cursor")
	}
	return path.Join(segfile.ShardDir(shard), "cursor."+name)
}

// readOnly opens every file for reading.
type readOnly struct{ vfs.FS }

func (r readOnly) Open(name string) (vfs.File, error) { return r.OpenRead(name) }

// ShardCursors returns the log's cursor in a shard, and that of each [[sink]] by name.
func ShardCursors(fsys vfs.FS, shard int) (log cursorfile.State, sinks map[string]cursorfile.State, err error) {
	instance, err := Instance(fsys)
	if err != nil {
		return log, nil, err
	}
	dir := segfile.ShardDir(shard)
	entries, err := fsys.ReadDir(dir)
	sinks = map[string]cursorfile.State{}
	for _, e := range entries {
		name, ofSink := strings.CutPrefix(e.Name, "cursor.")
		if !ofSink && e.Name != "cursor" {
			continue
		}
		file := cursorfile.New(readOnly{fsys}, path.Join(dir, e.Name), instance, shard)
		st, failed := file.Load()
		if err = errors.Join(err, failed, file.Close()); ofSink {
			sinks[name] = st
		} else {
			log = st
		}
	}
	return log, sinks, err
}

// Instance returns the id of the data directory.
func Instance(fsys vfs.FS) (uint64, error) {
	file, err := fsys.OpenRead("instance")
	if err != nil {
		return 0, err
	}
	defer file.Close() // read only
	digits := make([]byte, 16)
	if _, err := segfile.ReadFull(file, digits, 0, false); err != nil {
		return 0, fmt.Errorf("read the instance file: %w", err)
	}
	id, _ := strconv.ParseUint(string(digits), 16, 64) // 0 matches no cursor, as a new id would not
	return id, nil
}

// Synced returns the last record of a shard that its stored cursor proves to be synced.
func Synced(fsys vfs.FS, shard int) segfile.Position {
	log, _, _ := ShardCursors(fsys, shard) // an unreadable cursor proves nothing
	return log.Synced
}
