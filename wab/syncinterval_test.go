package wab

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/vfs"
)

// slowFS is a file system with slow syncs.
type slowFS struct {
	vfs.FS
	took time.Duration
}

func (s slowFS) Create(name string) (vfs.File, error) {
	f, err := s.FS.Create(name)
	return slowFile{f, s.took}, err
}

type slowFile struct {
	vfs.File
	took time.Duration
}

func (f slowFile) SyncData() error {
	<-time.After(f.took)
	return f.File.SyncData()
}

// A steady stream of Buffered records must not cause back-to-back syncs.
func TestBufferedRecordsAreSyncedAtIntervals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, err := Open("", Options{
			FS: slowFS{vfstest.NewDisk(), 5 * time.Millisecond}, SegmentBytes: 1 << 20,
			MinFreeBytes: -1, SyncInterval: 200 * time.Millisecond,
		})
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		s := l.Shards()[0]
		const records = 2000
		for range records {
			ticket, err := s.Append(record.Buffered, []byte("x"))
			if err == nil {
				err = ticket.Wait()
			}
			if err != nil {
				t.Fatal(err)
			}
			<-time.After(time.Millisecond)
		}
		syncs := s.Stats().Syncs
		if want := uint64(records / 200); syncs < want/2 || syncs > 2*want {
			t.Errorf("%d syncs in 2 s, want about %d", syncs, want)
		}
	})
}

// docs/reference/guarantees.md promises this interval. Later records must not postpone the sync.
func TestABufferedRecordIsSyncedWithin200msByDefault(t *testing.T) {
	const promised = 200 * time.Millisecond
	for name, records := range map[string]int{"alone": 1, "followed by others": 10} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk := vfstest.NewDisk()
				l, err := Open("", Options{FS: disk, SegmentBytes: MinSegmentBytes})
				if err != nil {
					t.Fatal(err)
				}
				defer l.Close()
				for round := 1; round <= 3; round++ {
					synctest.Wait()
					for range records {
						ticket, err := l.Shards()[0].Append(record.Buffered, []byte("x"))
						if err == nil {
							err = ticket.Wait()
						}
						if err != nil {
							t.Fatal(err)
						}
						<-time.After(promised / time.Duration(records))
					}
					synctest.Wait()
					if got, want := recordsAfterAPowerCut(t, disk), round*records; got != want {
						t.Fatalf("%d records survive a power cut, want %d", got, want)
					}
				}
			})
		})
	}
}

func recordsAfterAPowerCut(t *testing.T, disk *vfstest.Disk) int {
	t.Helper()
	image := disk.Image(vfstest.Choice{Keep: vfstest.KeepNone})
	l, err := Open("", Options{FS: image, SegmentBytes: MinSegmentBytes})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	return int(l.Shards()[0].Stats().BacklogRecords)
}
