//go:build linux || darwin || freebsd

// Package ownership checks whether other local users could modify or replace a file or directory.
// Root is trusted, since it can do anything anyway.
package ownership

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/weir-agent/weir/internal/base/shell"
	"github.com/weir-agent/weir/internal/system/filesystem"
)

const (
	root        = 0
	groupWrite  = 0o020
	othersWrite = 0o022 // group and others
	othersAny   = 0o077
)

// CheckFolder checks that only the current user and root can modify the directory. If not, it
// returns an ErrForeign that explains the fix. If sticky is set, it also accepts a sticky directory
// owned by root, such as /tmp.
func CheckFolder(path string, sticky bool) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	if sticky && info.Mode()&fs.ModeSticky != 0 && ownerOf(info) == root {
		return nil
	}
	chown := "chown -R" // the files in it are checked too
	if sticky {
		chown = "chown" // it may hold the files of other programs
	}
	return check(path, info, chown, orSubdirectory)
}

// CheckFile is like CheckFolder, but for a file.
func CheckFile(path string, info fs.FileInfo) error { return check(path, info, "chown", "") }

func check(path string, info fs.FileInfo, chown, or string) error {
	own, uid := uint32(os.Geteuid()), ownerOf(info)
	if uid != own && uid != root {
		command := fmt.Sprintf("%s %d %s", chown, own, shell.Word(path))
		if on := filesystem.Of(path); on.Emulated() {
			return fmt.Errorf("%s belongs to user id %d: %w; it is on %v: run this program as that user, or %s",
				path, uid, ErrForeign, on, on.ModeRemedy(command))
		}
		return fmt.Errorf("%s belongs to user id %d: %w; run this program as that user, or run: %s", path, uid,
			ErrForeign, command)
	}
	return checkMode(path, info, or)
}

// CheckMode is the part of CheckFolder and CheckFile that does not depend on the current user.
func CheckMode(path string, info fs.FileInfo) error {
	if info.IsDir() {
		return checkMode(path, info, orSubdirectory)
	}
	return checkMode(path, info, "")
}

const orSubdirectory = ", or use a subdirectory"

func checkMode(path string, info fs.FileInfo, or string) error {
	if othersCanWrite(path, info) {
		if on := filesystem.Of(path); on.Emulated() {
			return fmt.Errorf("%s has mode %#o: %w; it is on %v: %s", path, info.Mode().Perm(), ErrForeign, on,
				on.ModeRemedy("chmod"))
		}
		return fmt.Errorf("%s has mode %#o: %w; run: chmod go-w %s%s", path, info.Mode().Perm(), ErrForeign,
			shell.Word(path), or)
	}
	return nil
}

// Tighten takes write permission from group and others on a file or directory that the current user
// owns and that others can write to, and returns the permissions that it had. It leaves a symlink
// alone, and also a sticky directory such as /tmp, which is shared on purpose.
func Tighten(path string) (was fs.FileMode, changed bool, err error) {
	return restrict(path, othersWrite, othersCanWrite)
}

// MakePrivate is like Tighten, but takes all permissions from group and others, as a private key requires.
func MakePrivate(path string) (was fs.FileMode, changed bool, err error) {
	return restrict(path, othersAny, func(_ string, info fs.FileInfo) bool { return info.Mode()&othersAny != 0 })
}

// CanRestrict reports whether Tighten and MakePrivate work on such a file when its owner calls them.
func CanRestrict(info fs.FileInfo) bool {
	mode := info.Mode()
	return (mode.IsDir() || mode.IsRegular()) && mode&fs.ModeSticky == 0
}

func restrict(path string, remove fs.FileMode, tooWide func(string, fs.FileInfo) bool) (fs.FileMode, bool, error) {
	seen, err := os.Lstat(path)
	if err != nil {
		return 0, false, err
	}
	mode := seen.Mode()
	ours := ownerOf(seen) == uint32(os.Geteuid())
	if !CanRestrict(seen) || !ours || !tooWide(path, seen) {
		return mode.Perm(), false, nil
	}
	// Change the file that was examined, even if its name has since been given to another.
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0)
	if err != nil {
		return mode.Perm(), false, err
	}
	defer f.Close() // read-only
	info, err := f.Stat()
	if err != nil || !os.SameFile(seen, info) {
		return mode.Perm(), false, err
	}
	err = removePermissions(f, mode, remove)
	return mode.Perm(), err == nil, err
}

// removePermissions checks its effect, because a mount with fixed modes accepts a chmod and ignores it.
func removePermissions(f *os.File, mode, remove fs.FileMode) error {
	if err := f.Chmod(mode &^ remove); err != nil {
		if on := filesystem.Of(f.Name()); on.Emulated() {
			return fmt.Errorf("%w; it is on %v: %s", err, on, on.ModeRemedy(""))
		}
		return err
	}
	after, err := f.Stat()
	if err != nil || after.Mode()&remove == 0 {
		return err
	}
	on := filesystem.Of(f.Name())
	return fmt.Errorf("chmod %s had no effect, because it is on %v: %s", f.Name(), on, on.ModeRemedy(""))
}

func ownerOf(info fs.FileInfo) uint32 {
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		return st.Uid
	}
	return ^uint32(0) // matches no user
}

// FolderOwner returns the user id of the directory's owner, provided that only root can write to
// its ancestors and only the owner and root can write to the directory itself. Clients use this to
// recognize a service's directory, such as /run/weir.
func FolderOwner(path string) (uid uint32, ok bool) {
	path, err := filepath.Abs(path)
	if err != nil {
		return 0, false
	}
	info, err := os.Stat(path)
	if err != nil || info.Mode().Perm()&othersWrite != 0 {
		return 0, false
	}
	uid = ownerOf(info)
	if path, err = filepath.EvalSymlinks(path); err != nil {
		return 0, false
	}
	for path != filepath.Dir(path) {
		path = filepath.Dir(path)
		above, err := os.Stat(path)
		if err != nil || ownerOf(above) != root || above.Mode().Perm()&othersWrite != 0 {
			return 0, false
		}
	}
	return uid, true
}
