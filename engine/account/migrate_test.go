package account

import (
	"errors"
	"syscall"
	"testing"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

type unsavableCursor struct{ *wab.Shard }

func (unsavableCursor) StoreCursor() error { return syscall.EIO }

// The new sink will read these records from the log, but only its saved cursor says so after a crash.
func TestLettersStayUntilTheCursorThatNeedsTheirRecordsIsSaved(t *testing.T) {
	former, letters := openWithTen(t, deadletter.Spilled)
	o := former.opts
	o.Cursors = []Cursor{unsavableCursor{o.Log.Shards()[0]}}
	from, err := deadletter.Open(vfstest.NewDisk(), deadletter.Options{})
	must(t, err)
	defer from.Close()
	must(t, from.Add(t.Context(), letters...))

	keepsNothing := func(record.Source) bool { return false }
	_, err = Migrate(t.Context(), from, keepsNothing, []*Successor{Open(o).Successor(drain.Options{})})
	if left := from.Stats().Letters; !errors.Is(err, syscall.EIO) || left != int64(len(letters)) {
		t.Errorf("Migrate returns %v, and leaves %d of %d letters", err, left, len(letters))
	}
}
