package cursorfile

import (
	"errors"
	"reflect"
	"syscall"
	"testing"

	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/test/vfstest"
)

// Whichever write of a save is lost, a note is that of its cursor, or says that it is not.
func TestANoteGoesBackWithItsCursor(t *testing.T) {
	for name, c := range map[string]struct {
		lostPage int64 // the second save is of generation 3
		index    uint64
		want     Note
	}{
		"nothing":  {4, 2, Note{Data: []byte{2}}},
		"the slot": {1, 1, Note{Data: []byte{1}}},
		"the note": {3, 2, Note{Data: []byte{1}, Stale: true}},
	} {
		file := New(vfstest.NewDisk(), "cursor", 1, 0)
		var err error
		for _, n := range []byte{1, 2} {
			st := State{Next: segfile.Position{Segment: 1, Index: uint64(n)}, Note: Note{Data: []byte{n}}}
			err = errors.Join(err, file.Save(st))
		}
		_, failed := file.file.WriteAt(make([]byte, 512), c.lostPage*slotBytes)
		if err := errors.Join(err, failed); err != nil {
			t.Fatal(err)
		}
		for range 2 { // a stale note stays so when it is stored again
			got, err := file.Load()
			if err = errors.Join(err, file.Save(got)); err != nil {
				t.Fatal(err)
			}
			if got.Next.Index != c.index || !reflect.DeepEqual(got.Note, c.want) {
				t.Errorf("%s lost: got %+v", name, got)
			}
		}
	}
}

func TestASaveDuringABriefDiskErrorKeepsItsNote(t *testing.T) {
	faults := vfstest.NewInjector(vfstest.NewDisk())
	file := New(faults, "cursor", 1, 0)
	save := func(n byte) {
		st := State{Next: segfile.Position{Segment: 1, Index: uint64(n)}, Note: Note{Data: []byte{n}}}
		if err := file.Save(st); err != nil {
			t.Fatal(err)
		}
	}
	save(1)
	faults.Add(vfstest.Fault{Kinds: vfstest.WriteAt, At: 1, Err: syscall.EIO})
	save(2)
	got, err := file.Load()
	if err != nil || len(faults.Fired()) != 1 || !reflect.DeepEqual(got.Note, Note{Data: []byte{2}}) {
		t.Errorf("after the faults %v, got %+v and %v", faults.Fired(), got, err)
	}
}

func TestNotesNeedNoFreeSpaceAfterTheFirst(t *testing.T) {
	disk := vfstest.NewDisk()
	file := New(disk, "cursor", 1, 0)
	for _, size := range []int{1, 2, maxNoteBytes, maxNoteBytes} {
		want := Note{Data: make([]byte, size)}
		if err := file.Save(State{Next: segfile.Position{Segment: 1, Index: 1}, Note: want}); err != nil {
			t.Fatal(err)
		}
		disk.SetFree(0)
		got, err := file.Load()
		if err != nil || !reflect.DeepEqual(got.Note, want) {
			t.Fatalf("a note of %d bytes has %d, and stale is %t: %v", size, len(got.Note.Data), got.Note.Stale, err)
		}
	}
}
