package filesink

import (
	"errors"
	"testing"

	"github.com/weir-agent/weir/internal/test/sweeptest"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab/vfs"
)

func TestOutputReportsEveryFailure(t *testing.T) {
	torn := vfstest.NewDisk()
	sweeptest.Write(t, torn, "out", "whole\ntorn")
	unsynced := vfstest.NewDisk() // as a killed process leaves it
	f, err := unsynced.Create("out")
	if err == nil {
		_, err = f.WriteAt([]byte("whole\n"), 0)
	}
	if err != nil {
		t.Fatal(err)
	}
	write := func(o *output) error { return o.append(nil, []byte("new\n")) }
	rotate := func(o *output) error {
		if err := write(o); err != nil {
			return err
		}
		return o.rotate()
	}
	giveUp := func(o *output) error {
		o.failed = true
		return o.clearFailed()
	}
	for name, tc := range map[string]struct {
		start      *vfstest.Disk
		step       func(*output) error
		kept       []string
		file, want string
	}{
		"create":  {nil, write, nil, "out", "new\n"},
		"repair":  {torn, (*output).open, []string{"whole\n", "torn"}, "out", "whole\n"},
		"reopen":  {unsynced, (*output).open, nil, "out", "whole\n"},
		"rotate":  {torn, rotate, []string{"whole\n", "torn"}, "out.1", "whole\nnew\n"},
		"give up": {torn, giveUp, []string{"whole\ntorn"}, "out.1", "whole\ntorn"},
	} {
		t.Run(name, func(t *testing.T) {
			disk := sweeptest.Sweep{
				Start:     tc.start,
				Step:      func(fsys vfs.FS) error { return tc.step(&output{fs: fsys, name: "out"}) },
				Invariant: sweeptest.Holds(tc.kept...),
			}.Run(t)
			if got, err := disk.Bytes(tc.file); string(got) != tc.want {
				t.Errorf("%s holds %q, %v; want %q", tc.file, got, err, tc.want)
			}
		})
	}
}

// A file whose sync has failed must never be opened again, not even after a power cut.
func TestAFailedEmptyFileIsRemovedForGood(t *testing.T) {
	start := vfstest.NewDisk()
	sweeptest.Write(t, start, "out", "")
	disk := sweeptest.Sweep{Start: start, Step: func(fsys vfs.FS) error {
		return (&output{fs: fsys, name: "out", failed: true, empty: true}).clearFailed()
	}}.Run(t)
	if left := disk.Image(vfstest.Choice{Keep: vfstest.KeepNone}).Names(); len(left) > 0 {
		t.Errorf("%v is left", left)
	}
}

// A journal that has missed an entry could make the sink skip a record that it never wrote.
func TestAJournalThatFailsIsRemoved(t *testing.T) {
	start := vfstest.NewDisk()
	sweeptest.Write(t, start, "j.0", string(appendEntry(nil, entry{Version: journalVersion, Generation: 2})))
	sweeptest.Write(t, start, "j.1", string(appendEntry(nil, entry{Version: journalVersion, Generation: 1})))
	sweeptest.Sweep{Start: start, Step: func(fsys vfs.FS) error {
		j, err := openJournal(fsys, "j")
		if err != nil {
			return err
		}
		j.announce(0, 0, []span{{"segment", 1, 1}}, [][]byte{[]byte("line\n")})
		if left, _ := fsys.ReadDir("."); len(left) == 0 {
			return errors.New("the journal was removed")
		}
		return nil
	}}.Run(t)
}
