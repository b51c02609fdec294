package released

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/storage/lineage"
	"github.com/weir-agent/weir/wab/cursorfile"
	"github.com/weir-agent/weir/wab/segfile"
	"github.com/weir-agent/weir/wab/vfs"
)

// A directory opens whole without its lineage too, so only this test notices if that can no longer be read.
func TestGoldenLineagesAreRead(t *testing.T) {
	path := t.TempDir()
	must(t, os.CopyFS(path, os.DirFS("testdata/9a1eee4b-named/data")))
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
	if len(cursors) != 3 {
		t.Fatalf("found %q, want the cursors of the log and of two sinks", cursors)
	}
	for _, name := range cursors {
		file := cursorfile.New(dir, "shard_00/"+filepath.Base(name), instance, 0)
		state, err := file.Load()
		must(t, err)
		must(t, file.Close())
		if lineage.Excludes(state.Lineage, own) || !lineage.Excludes(state.Lineage, other) {
			t.Errorf("%s has the lineage %+v, and the segment %+v", file.Name, state.Lineage, own)
		}
	}
}
