//go:build linux || darwin || freebsd

package vfs_test

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"

	"github.com/weir-agent/weir/internal/system/ownership"
	"github.com/weir-agent/weir/wab/vfs"
)

func TestOpenDirRefuses(t *testing.T) {
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, "file"), nil, 0o600))
	must(t, os.Mkdir(filepath.Join(dir, "real"), 0o700))
	must(t, os.Symlink("real", filepath.Join(dir, "link")))
	for _, test := range []struct {
		name string
		want error
	}{
		{"missing", fs.ErrNotExist},
		{"file", syscall.ENOTDIR},
		{"link", syscall.ENOTDIR},
		{"link/", syscall.ENOTDIR},
	} {
		if d, err := vfs.OpenDir(dir + "/" + test.name); !errors.Is(err, test.want) {
			t.Errorf("%s: got %v, %v, want %v", test.name, d, err, test.want)
		}
	}
	openDir(t, filepath.Join(dir, "real"))
}

// openers runs each operation that requires name to be a regular file, and returns the errors.
func openers(d *vfs.Dir, name string) map[string]error {
	_, openErr := d.Open(name)
	_, readErr := d.OpenRead(name)
	_, lockErr := d.Lock(name)
	return map[string]error{
		"open": openErr, "openread": readErr, "lock": lockErr, "rename": d.Rename(name, "moved"),
	}
}

func TestDirRefusesNonRegularFiles(t *testing.T) {
	dir := t.TempDir()
	d := openDir(t, dir)
	must(t, os.WriteFile(filepath.Join(dir, "file"), []byte("x"), 0o600))
	must(t, os.Symlink("file", filepath.Join(dir, "link")))
	must(t, os.Symlink("nowhere", filepath.Join(dir, "dangling")))
	must(t, os.Symlink("/etc/hostname", filepath.Join(dir, "outside")))
	must(t, syscall.Mkfifo(filepath.Join(dir, "fifo"), 0o600))
	for _, name := range []string{"link", "dangling", "outside", "fifo"} {
		for op, err := range openers(d, name) {
			if !errors.Is(err, vfs.ErrNotRegular) {
				t.Errorf("%s %s: got error %v, want %v", op, name, err, vfs.ErrNotRegular)
			}
		}
		if f, err := d.Create(name); !errors.Is(err, fs.ErrExist) {
			t.Errorf("create %s: got %v, %v, want %v", name, f, err, fs.ErrExist)
		}
		if err := d.Rename("file", name); !errors.Is(err, fs.ErrExist) {
			t.Errorf("rename to %s: got %v, want %v", name, err, fs.ErrExist)
		}
	}
	if _, err := os.Lstat(filepath.Join(dir, "nowhere")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the target of a dangling link was created: %v", err)
	}
	must(t, d.Remove("link"))
	if _, err := os.Lstat(filepath.Join(dir, "file")); err != nil {
		t.Errorf("removing a link removed its target: %v", err)
	}
}

func TestDirRefusesSymlinkedDirectories(t *testing.T) {
	dir := t.TempDir()
	d := openDir(t, dir)
	must(t, os.Mkdir(filepath.Join(dir, "real"), 0o700))
	must(t, os.WriteFile(filepath.Join(dir, "real", "a"), nil, 0o600))
	must(t, os.WriteFile(filepath.Join(dir, "b"), nil, 0o600))
	must(t, os.Symlink("real", filepath.Join(dir, "link")))
	errs := openers(d, "link/a")
	_, errs["create"] = d.Create("link/new")
	_, errs["readdir"] = d.ReadDir("link")
	errs["mkdir"] = d.Mkdir("link/new")
	errs["remove"] = d.Remove("link/a")
	errs["syncdir"] = d.SyncDir("link")
	errs["rename to"] = d.Rename("b", "link/b")
	for op, err := range errs {
		if !errors.Is(err, syscall.ENOTDIR) {
			t.Errorf("%s: got error %v, want %v", op, err, syscall.ENOTDIR)
		}
	}
	entries, err := d.ReadDir("real")
	if err != nil || len(entries) != 1 || entries[0].Name != "a" {
		t.Errorf("the linked directory has changed: %v, %v", entries, err)
	}
	entries, err = d.ReadDir(".")
	if err != nil || len(entries) != 3 || entries[1].Mode.Type() != fs.ModeSymlink {
		t.Errorf("readdir: got %v, %v, want the link as a link", entries, err)
	}
}

func TestDirFollowsRenamedDirectory(t *testing.T) {
	parent := t.TempDir()
	must(t, os.Mkdir(filepath.Join(parent, "data"), 0o700))
	d := openDir(t, filepath.Join(parent, "data"))
	must(t, os.Rename(filepath.Join(parent, "data"), filepath.Join(parent, "moved")))
	f, err := d.Create("a")
	must(t, err)
	must(t, f.Close())
	if _, err := os.Lstat(filepath.Join(parent, "moved", "a")); err != nil {
		t.Error(err)
	}
}

// TestDirUnderSwaps keeps swapping a file with a symlink and a FIFO. Open must never follow the
// symlink or block on the FIFO.
func TestDirUnderSwaps(t *testing.T) {
	dir := t.TempDir()
	d := openDir(t, dir)
	at := func(name string) string { return filepath.Join(dir, name) }
	must(t, os.WriteFile(at("target"), []byte("target"), 0o600))
	stop := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			select {
			case <-stop:
				return
			default:
			}
			err := errors.Join(
				os.WriteFile(at("new"), []byte("file"), 0o600), os.Rename(at("new"), at("a")),
				os.Symlink("target", at("new")), os.Rename(at("new"), at("a")),
				os.WriteFile(at("new"), []byte("file"), 0o600), os.Rename(at("new"), at("a")),
				syscall.Mkfifo(at("new"), 0o600), os.Rename(at("new"), at("a")),
			)
			if err != nil {
				t.Error(err)
				return
			}
		}
	})
	opened := 0
	for range 20_000 {
		f, err := d.OpenRead("a")
		if err != nil {
			continue
		}
		opened++
		p := make([]byte, 6)
		if n, _ := f.ReadAt(p, 0); string(p[:n]) == "target" {
			t.Error("a link was followed")
		}
		must(t, f.Close())
	}
	close(stop)
	wg.Wait()
	if opened == 0 {
		t.Log("nothing could be opened: this run is inconclusive")
	}
}

func TestLockDetectsMovedDirectory(t *testing.T) {
	for name, change := range map[string]func(dir string) error{
		"removed":  os.RemoveAll,
		"moved":    func(dir string) error { return os.Rename(dir, dir+".old") },
		"replaced": func(dir string) error { return errors.Join(os.Rename(dir, dir+".old"), os.Mkdir(dir, 0o700)) },
	} {
		t.Run(name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "data")
			must(t, os.Mkdir(dir, 0o700))
			l, err := openDir(t, dir).Lock(".")
			must(t, err)
			must(t, l.Check())
			must(t, change(dir))
			if err := l.Check(); !errors.Is(err, vfs.ErrMoved) {
				t.Errorf("Check = %v, want %v", err, vfs.ErrMoved)
			}
			must(t, l.Close())
		})
	}
}

// In a shared directory, an attacker could create the file first, and then read or modify what is
// written to it.
func TestForeignFilesAreNotWritten(t *testing.T) {
	path := t.TempDir()
	if err := os.WriteFile(path+"/open", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(path+"/open", 0o622); err != nil {
		t.Fatal(err)
	}
	d, err := vfs.OpenShared(path)
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	if f, err := d.Open("open"); !errors.Is(err, ownership.ErrForeign) {
		t.Errorf("Open of a file that others may write to: got %v, %v, want ErrForeign", f, err)
	}
	f, err := d.Create("own")
	if err != nil {
		t.Fatal(err)
	}
	f.Close()
	if f, err = d.Open("own"); err != nil {
		t.Errorf("Open of our own file: %v", err)
	} else {
		f.Close()
	}
	if err := os.Chmod(path, 0o777); err != nil {
		t.Fatal(err)
	}
	for name, open := range map[string]func(string) (*vfs.Dir, error){
		"OpenShared":  vfs.OpenShared,
		"OpenPrivate": vfs.OpenPrivate,
	} {
		if _, err := open(path); !errors.Is(err, ownership.ErrForeign) {
			t.Errorf("%s of a world-writable directory: got %v, want ErrForeign", name, err)
		}
	}
}
