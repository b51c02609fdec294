package deadletter

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/weir-agent/weir/internal/test/sweeptest"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab/vfs"
)

func TestCleaningUpReportsEveryFailure(t *testing.T) {
	letters := lettersOf(0, 2, 700)
	intact := vfstest.NewDisk()
	s := openStore(t, intact, Options{})
	add(t, s, letters[0])
	add(t, s, letters[1])
	damaged, littered := intact.Clone(), intact.Clone()
	if err := damaged.FlipBit("letters_00000001.log", 2200, 0); err != nil { // in the second letter
		t.Fatal(err)
	}
	sweeptest.Write(t, littered, "letters_00000002.log", "")

	for name, tc := range map[string]struct {
		start *vfstest.Disk
		drop  []Letter
	}{"intact": {intact, letters}, "damaged": {damaged, letters[:1]}, "with an empty file": {littered, letters}} {
		t.Run(name, func(t *testing.T) {
			disk := sweeptest.Sweep{Start: tc.start, Step: func(fsys vfs.FS) error {
				s, err := Open(fsys, Options{})
				if err != nil {
					return err
				}
				_, err = s.Drop(context.Background(), idsOf(tc.drop)...)
				return errors.Join(err, s.Stats().CleanError, s.Close())
			}}.Run(t)
			if kept := slices.Contains(disk.Names(), "letters_00000001.log"+damagedSuffix); kept != (tc.start == damaged) {
				t.Errorf("the files are %v", disk.Names())
			}
		})
	}
}
