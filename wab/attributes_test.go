//go:build unix

package wab_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/test/lyingfs"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// A refused record is resent, and a refusal may have stored it. So wrong attributes must cause no refusal.
func TestWrongAttributesMultiplyNoRecord(t *testing.T) {
	for _, lie := range lyingfs.All() {
		t.Run(string(lie), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk, l := vfstest.NewDisk(), NewLedger()
				const pushes = 30 // they fill several segments
				waiting := 0
				for run := range 4 {
					log := open(t, lyingfs.New(disk, lie))
					s := log.Shards()[0]
					if read := drain(t, l, s); len(read) != waiting {
						t.Fatalf("run %d found %d records, want %d", run, len(read), waiting)
					}
					for range pushes {
						mustPush(t, l, s, record.Buffered, 100)
						mustPush(t, l, s, record.Durable, 5000)
						advance(time.Second)
					}
					waiting = 2 * pushes
					if st := s.Stats(); len(st.Faults) > 0 || st.Damaged > 0 {
						t.Fatalf("run %d has the faults %v and %d damaged ranges", run, st.Faults, st.Damaged)
					}
					if run == 1 {
						disk = disk.Clone() // as after a kill
					}
					closeLog(t, log)
				}
				if out := reopen(t, disk, l); len(out.read) != waiting || out.missing > 0 || out.damaged > 0 {
					t.Errorf("%d records are left, want %d; %d are missing, and %d ranges damaged", len(out.read),
						waiting, out.missing, out.damaged)
				}
			})
		})
	}
}

// A copy has the name and the header of the open file, but gets none of its later records.
func TestNoAckIntoAFileThatACopyHasReplaced(t *testing.T) {
	for _, lie := range []lyingfs.Lie{"no lie", lyingfs.NoLinks} {
		for _, tier := range []record.Durability{record.Durable, record.Buffered} {
			t.Run(string(lie)+"/"+tier.String(), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					disk := vfstest.NewDisk()
					s := open(t, lyingfs.New(disk, lie)).Shards()[0]
					mustPush(t, NewLedger(), s, record.Durable, 100)
					synctest.Wait()
					replaceWithCopy(t, disk, segments(t, disk)[0])
					ticket, err := s.Append(tier, make([]byte, 10_000)) // the copy has zeros there too
					if err == nil {
						err = ticket.Wait()
					}
					if !errors.Is(err, wab.ErrRemoved) {
						t.Errorf("got %v, want ErrRemoved", err)
					}
				})
			})
		}
	}
}

func TestAnIdleFileThatACopyHasReplacedIsSealedWhole(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk, l := vfstest.NewDisk(), NewLedger()
		log := open(t, disk)
		mustPush(t, l, log.Shards()[0], record.Durable, 100)
		synctest.Wait()
		replaceWithCopy(t, disk, segments(t, disk)[0])
		advance(time.Minute)
		closeLog(t, log)
		if out := reopen(t, disk, l); len(out.read) != 1 || out.damaged > 0 {
			t.Errorf("got %d records and %d damaged ranges, want 1 and 0", len(out.read), out.damaged)
		}
	})
}

func replaceWithCopy(t *testing.T, disk *vfstest.Disk, name string) {
	t.Helper()
	content, err := disk.Bytes(name)
	if err := errors.Join(err, disk.Remove(name)); err != nil {
		t.Fatal(err)
	}
	put(t, disk, name, content)
}
