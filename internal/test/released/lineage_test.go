package released

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/storage/cursorfile"
	"github.com/weir-agent/weir/internal/storage/lineage"
	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/wab/vfs"
)

// A directory opens whole without its lineage too, so only this test notices if that can no longer be read.
func TestGoldenLineagesAreRead(t *testing.T) {
	for _, c := range []struct {
		golden          string
		cursors, ranges int
	}{
		{"9a1eee4b-named", 3, 0}, // those of the log and of two sinks
		{"123c9db8-ranged", 1, 1},
		{"3cfc378f-ranged", 1, 1},
		{"3cfc378f-restarted", 1, 0},
	} {
		t.Run(c.golden, func(t *testing.T) { wantLineages(t, c.golden, c.cursors, c.ranges) })
	}
}

// wantLineages checks that a directory has that many cursors, each with a lineage after that many finished ranges.
func wantLineages(t *testing.T, golden string, wantCursors, wantRanges int) {
	path := t.TempDir()
	must(t, os.CopyFS(path, os.DirFS(filepath.Join("testdata", golden, "data"))))
	dir, err := vfs.OpenDir(path)
	must(t, err)
	defer dir.Close()
	text, err := os.ReadFile(filepath.Join(path, "instance"))
	must(t, err)
	instance, err := strconv.ParseUint(strings.TrimSpace(string(text)), 16, 64)
	must(t, err)
	segments, err := segfile.List(dir)
	must(t, err)
	own, _ := segfile.ParseName(filepath.Base(segments[0].Name))
	other := segfile.Name{Number: own.Number, Run: own.Run + 1}

	cursors, _ := filepath.Glob(filepath.Join(path, "shard_00", "cursor*"))
	if len(cursors) != wantCursors {
		t.Fatalf("found %q, want %d cursors", cursors, wantCursors)
	}
	for _, name := range cursors {
		file := cursorfile.New(dir, "shard_00/"+filepath.Base(name), instance, 0)
		state, err := file.Load()
		must(t, err)
		must(t, file.Close())
		if len(state.Finished) != wantRanges {
			t.Errorf("%s has the finished ranges %v, want %d", file.Name, state.Finished, wantRanges)
		}
		if lineage.Excludes(state.Lineage, own) || !lineage.Excludes(state.Lineage, other) {
			t.Errorf("%s has the lineage %+v, and the segment %+v", file.Name, state.Lineage, own)
		}
	}
}
