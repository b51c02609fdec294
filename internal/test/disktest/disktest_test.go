//go:build linux

package disktest_test

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/weir-agent/weir/internal/test/disktest"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab/vfs"
)

// mount returns a new mount and a vfs.Dir on it.
func mount(t *testing.T, opts disktest.Options) (*disktest.Disk, *vfs.Dir) {
	t.Helper()
	testtier.Full(t)
	if err := disktest.Available(); err != nil {
		if os.Getenv("CI") == "true" {
			t.Fatal(err)
		}
		t.Skipf("cannot mount: %v", err)
	}
	at := t.TempDir()
	disk, err := disktest.Mount(t.TempDir(), at, opts)
	if err != nil {
		t.Fatal(err)
	}
	dir, err := vfs.OpenDir(at)
	t.Cleanup(func() {
		if err := errors.Join(dir.Close(), disk.Close()); err != nil {
			t.Error(err)
		}
	})
	if err != nil {
		t.Fatal(err)
	}
	return disk, dir
}

func TestMountIsAFileSystem(t *testing.T) {
	for _, record := range []bool{false, true} {
		vfstest.Suite(t, func(t *testing.T) vfs.FS {
			_, dir := mount(t, disktest.Options{Record: record})
			return dir
		})
	}
}

// operations maps each Op to a call that requires it. The file "a" and the directory "d" exist.
var operations = map[disktest.Op]func(dir *vfs.Dir, a vfs.File) error{
	disktest.Lookup:   func(dir *vfs.Dir, _ vfs.File) error { return opened(dir.OpenRead("a")) },
	disktest.Stat:     func(_ *vfs.Dir, a vfs.File) error { _, err := a.Size(); return err },
	disktest.Open:     func(dir *vfs.Dir, _ vfs.File) error { return opened(dir.Open("a")) },
	disktest.Create:   func(dir *vfs.Dir, _ vfs.File) error { return opened(dir.Create("new")) },
	disktest.Read:     func(_ *vfs.Dir, a vfs.File) error { _, err := a.ReadAt(make([]byte, 2), 0); return err },
	disktest.Write:    func(_ *vfs.Dir, a vfs.File) error { _, err := a.WriteAt([]byte("xy"), 0); return err },
	disktest.Sync:     func(_ *vfs.Dir, a vfs.File) error { return a.SyncData() },
	disktest.SyncDir:  func(dir *vfs.Dir, _ vfs.File) error { return dir.SyncDir("d") },
	disktest.Allocate: func(_ *vfs.Dir, a vfs.File) error { return a.Preallocate(0, 100) },
	disktest.Truncate: func(_ *vfs.Dir, a vfs.File) error { return a.Truncate(50) },
	disktest.Rename:   func(dir *vfs.Dir, _ vfs.File) error { return dir.Rename("a", "b") },
	disktest.Link:     func(dir *vfs.Dir, _ vfs.File) error { return dir.Rename("a", "d/b") }, // across directories
	disktest.Remove:   func(dir *vfs.Dir, _ vfs.File) error { return dir.Remove("a") },
	disktest.Mkdir:    func(dir *vfs.Dir, _ vfs.File) error { return dir.Mkdir("e") },
	disktest.ReadDir:  func(dir *vfs.Dir, _ vfs.File) error { _, err := dir.ReadDir("d"); return err },
	disktest.Lock: func(dir *vfs.Dir, _ vfs.File) error {
		l, err := dir.Lock("LOCK")
		if err != nil {
			return err
		}
		return l.Close()
	},
	disktest.Space: func(dir *vfs.Dir, _ vfs.File) error { _, _, err := dir.Space(); return err },
}

func opened(f vfs.File, err error) error {
	if err != nil {
		return err
	}
	return f.Close()
}

func TestEveryOperationCanFail(t *testing.T) {
	for _, op := range disktest.Ops() {
		t.Run(op.String(), func(t *testing.T) {
			disk, dir := mount(t, disktest.Options{})
			a, err := dir.Create("a")
			if err != nil {
				t.Fatal(err)
			}
			defer a.Close()
			if _, err := a.WriteAt([]byte("abcd"), 0); err != nil {
				t.Fatal(err)
			}
			if err := dir.Mkdir("d"); err != nil {
				t.Fatal(err)
			}
			if op == disktest.Link { // vfs.Dir would otherwise rename instead
				disk.Add(disktest.Fault{Ops: disktest.Rename, Err: syscall.EDQUOT})
			}
			run := operations[op]
			fault := disk.Add(disktest.Fault{Ops: op, Err: syscall.EDQUOT})
			if err := run(dir, a); !errors.Is(err, syscall.EDQUOT) {
				t.Fatalf("with the fault: got %v, want %v", err, syscall.EDQUOT)
			}
			<-fault.Reached()
			fault.End()
			if err := run(dir, a); err != nil {
				t.Errorf("after the fault: %v", err)
			}
		})
	}
}

func TestShortTransfers(t *testing.T) {
	disk, dir := mount(t, disktest.Options{})
	f, err := dir.Create("a")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	disk.Add(disktest.Fault{Ops: disktest.Read | disktest.Write, Short: true, Count: 2})
	// os.File continues after a short write.
	if n, err := f.WriteAt([]byte("abcdefgh"), 0); n != 8 || err != nil {
		t.Errorf("write: got %d, %v", n, err)
	}
	b := make([]byte, 8)
	if n, err := f.ReadAt(b, 0); n != 8 || err != nil && err != io.EOF || string(b) != "abcdefgh" {
		t.Errorf("read: got %d, %v, %q", n, err, b)
	}
}

func TestFaultsMatchByNameAndCount(t *testing.T) {
	disk, dir := mount(t, disktest.Options{})
	for _, name := range []string{"one", "two"} {
		if err := dir.Mkdir(name); err != nil {
			t.Fatal(err)
		}
	}
	disk.Add(disktest.Fault{Ops: disktest.Create, Name: "t*", After: 1, Count: 2, Err: syscall.EIO})
	var got []string
	for _, name := range []string{"one/a", "two/a", "two/b", "one/b", "two/c", "two/d"} {
		if err := opened(dir.Create(name)); errors.Is(err, syscall.EIO) {
			got = append(got, name)
		} else if err != nil {
			t.Fatal(err)
		}
	}
	if len(got) != 2 || got[0] != "two/b" || got[1] != "two/c" {
		t.Errorf("failed: %q, want two/b and two/c", got)
	}
}

// An image always contains the synced data. The Choice decides whether it also contains an unsynced
// write and an unsynced name.
func TestImageContainsSyncedData(t *testing.T) {
	disk, dir := mount(t, disktest.Options{Record: true})
	a, err := dir.Create("a")
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	for _, step := range []func() error{
		func() error { _, err := a.WriteAt([]byte("synced"), 0); return err },
		a.SyncData,
		func() error { return dir.SyncDir(".") },
		func() error { _, err := a.WriteAt([]byte("SYNCED and more"), 0); return err },
		func() error { return opened(dir.Create("b")) },
	} {
		if err := step(); err != nil {
			t.Fatal(err)
		}
	}
	for _, tc := range []struct {
		keep  vfstest.Keep
		text  string
		names int
	}{{vfstest.KeepNone, "synced", 1}, {vfstest.KeepAll, "SYNCED and more", 2}} {
		to := t.TempDir()
		if err := disktest.Save(disk.Image(vfstest.Choice{Keep: tc.keep}), to); err != nil {
			t.Fatal(err)
		}
		text, err := os.ReadFile(filepath.Join(to, "a"))
		if err != nil || string(text) != tc.text {
			t.Errorf("the file holds %q, %v, want %q", text, err, tc.text)
		}
		if names, err := os.ReadDir(to); err != nil || len(names) != tc.names {
			t.Errorf("names %v, %v, want %d", names, err, tc.names)
		}
	}
}

// After a failed sync the data is still readable, but a power cut loses it even if a later sync
// succeeded.
func TestFailedSyncIsFinal(t *testing.T) {
	disk, dir := mount(t, disktest.Options{Record: true})
	a, err := dir.Create("a")
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	if _, err := a.WriteAt([]byte("lost"), 0); err != nil {
		t.Fatal(err)
	}
	disk.Add(disktest.Fault{Ops: disktest.Sync, Err: syscall.EIO, Count: 1})
	if err := a.SyncData(); !errors.Is(err, syscall.EIO) {
		t.Fatalf("sync: got %v, want %v", err, syscall.EIO)
	}
	if err := errors.Join(a.SyncData(), dir.SyncDir(".")); err != nil {
		t.Fatal(err)
	}
	b := make([]byte, 4)
	if _, err := a.ReadAt(b, 0); err != nil || string(b) != "lost" {
		t.Errorf("before the power cut: got %q, %v", b, err)
	}
	image := disk.Image(vfstest.Choice{Keep: vfstest.KeepNone})
	entries, err := image.ReadDir(".")
	if err != nil || len(entries) != 1 || entries[0].Size != 0 {
		t.Errorf("after it: got %v, %v, want an empty file", entries, err)
	}
}
