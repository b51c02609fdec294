package cursorfile_test

import (
	"testing"

	"github.com/weir-agent/weir/internal/storage/cursorfile"
	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/test/sweeptest"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab/vfs"
)

func TestSaveReportsEveryFailure(t *testing.T) {
	var disk *vfstest.Disk
	// The cursor is created, one slot is overwritten, and then both, so that neither lags too far.
	for i, state := range []cursorfile.State{{}, {}, {Highest: cursorfile.LostNumbers}} {
		state.Next = segfile.Position{Segment: 1, Index: uint64(i) + 2}
		disk = sweeptest.Sweep{Start: disk, Step: func(fsys vfs.FS) error {
			f := cursorfile.New(fsys, "cursor", 1, 0)
			if _, err := f.Load(); err != nil {
				return err
			}
			return f.Save(state)
		}}.Run(t)
		f := cursorfile.New(disk, "cursor", 1, 0)
		if got, err := f.Load(); err != nil || got.Next != state.Next {
			t.Errorf("loaded %+v, %v; want %+v", got, err, state)
		}
	}
}

func TestCreateLeavesAWholeFile(t *testing.T) {
	state := cursorfile.State{Next: segfile.Position{Segment: 1, Index: 2}}
	disk := sweeptest.Sweep{Step: func(fsys vfs.FS) error {
		f := cursorfile.New(fsys, "cursor", 1, 0)
		return f.Create(state)
	}}.Run(t)
	f := cursorfile.New(disk, "cursor", 1, 0)
	if got, err := f.Load(); err != nil || got.Next != state.Next {
		t.Errorf("loaded %+v, %v; want %+v", got, err, state)
	}
}
