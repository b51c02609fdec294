package account

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/engine/fanout"
	"github.com/weir-agent/weir/internal/storage/cursorfile"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/vfs"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// open returns the options for an account in dir, without its cursors. The log syncs nothing by itself.
func open(t *testing.T, dir string) Options {
	o := Options{Damage: new(Damage)}
	data, err := vfs.OpenDir(dir)
	must(t, err)
	o.Data = data
	o.Log, err = wab.Open(dir, wab.Options{
		FS: data, SegmentBytes: wab.MinSegmentBytes, SyncInterval: time.Hour, Sources: true,
		Observer: wab.Observer{Skipping: o.Damage.Skipping},
	})
	must(t, err)
	o.Letters, err = deadletter.Open(vfstest.NewDisk(), deadletter.Options{})
	must(t, err)
	t.Cleanup(func() { must(t, errors.Join(o.Letters.Close(), o.Log.Close(), data.Close())) })
	return o
}

func write(t *testing.T, o Options, source record.Source, words string) {
	ticket, err := o.Log.Shards()[0].AppendFrom(source, record.Buffered, bytes.Fields([]byte(words))...)
	must(t, err)
	must(t, ticket.Wait())
}

func TestATornWriteWasNeverStored(t *testing.T) {
	running, crashed := t.TempDir(), t.TempDir()
	write(t, open(t, running), 0, "first second third")
	segments, err := fs.Glob(os.DirFS(running), "shard_00/seg_00000001-*")
	must(t, err)
	must(t, os.Mkdir(filepath.Join(crashed, "shard_00"), 0o700))
	for _, name := range append(segments, "instance", "shard_00/cursor") {
		content, err := os.ReadFile(filepath.Join(running, name))
		must(t, err)
		content = bytes.Replace(content, []byte("second"), []byte("sec..."), 1)
		must(t, os.WriteFile(filepath.Join(crashed, name), content, 0o600))
	}
	o := open(t, crashed)
	o.Cursors = []Cursor{o.Log.Shards()[0]}
	a := Open(o)
	reader := a.shards[0].NewReader(wab.Position{})
	defer reader.Close()
	_, err = reader.Next(nil, 10, 1000, wab.Position{})
	must(t, err)
	if b, losses := a.Balance(nil); b.Stored != 2 || b.Waiting != 2 || losses.Counts != (tally.Counts{}) {
		t.Errorf("the balance is %+v with the losses %v", b, losses)
	}
}

func TestASinkCountsItsOwnRecordsAndStoresThatBeforeTheLogMovesOn(t *testing.T) {
	o := open(t, t.TempDir())
	o.Sources = record.SetOf(1)
	write(t, o, 1, "one two three")
	write(t, o, 0, "for another sink")
	group := fanout.Open(fanout.Options{
		FS: o.Data, Log: o.Log, Names: []string{"a"}, Sources: map[string]record.SourceSet{"a": o.Sources},
	})
	defer group.Close()
	o.Cursors = []Cursor{group.Consumers("a")[0]}
	a := Open(o)
	if b, _ := a.Balance(nil); !b.Estimated {
		t.Errorf("before the backlog scan, the balance is %+v", b)
	}
	must(t, a.ScanBacklog(t.Context()))
	write(t, o, 1, "four")
	write(t, o, 2, "for a third")
	for n := uint64(1); n <= 3; n++ {
		a.shards[0].Settle(wab.Position{Segment: 1, Index: n + 1}, nil, nil, []tally.Outcome{{Kind: tally.Accepted, Records: 1}})
		must(t, o.Log.Shards()[0].StoreCursor())
		file := cursorfile.New(o.Data, "shard_00/cursor.a", o.Log.Instance(), 0)
		cursor, err := file.Load()
		must(t, errors.Join(err, file.Close()))
		stored, _ := tally.Of(cursor)
		if b, _ := a.Balance(nil); b.Stored != 4 || b.Delivered != int64(n) || stored.Total[tally.Passed] != n {
			t.Errorf("after %d records, the balance is %+v, and %v is stored", n, b, stored.Total)
		}
	}
}
