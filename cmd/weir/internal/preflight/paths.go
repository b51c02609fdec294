package preflight

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/weir-agent/weir/internal/setting/secret"
	"github.com/weir-agent/weir/internal/system/ownership"
	"github.com/weir-agent/weir/wab/vfs"
)

// A shared directory may be a sticky one such as /tmp. In return, the owners and modes of its files are checked.
const (
	private = false
	shared  = true
)

func isMissing(path string) bool {
	_, err := os.Lstat(path)
	return errors.Is(err, fs.ErrNotExist)
}

func isOurs(info fs.FileInfo) bool { return int(info.Sys().(*syscall.Stat_t).Uid) == os.Geteuid() }

// access checks this user's permissions. A read-only mount counts among them, because a service has its own mounts.
func access(path, verb string, mode uint32) *obstacle {
	err := unix.Access(path, mode)
	if err == nil {
		return nil
	}
	return &obstacle{thisUser, fmt.Errorf("user id %d cannot %s %s: %w", os.Geteuid(), verb, path, err)}
}

// unavailable returns an obstacle if this user cannot open the file of a secret.
func unavailable(name string) *obstacle {
	path, err := secret.Path(name)
	if err != nil {
		return &obstacle{thisMoment, err}
	}
	if _, err := os.Stat(path); err != nil {
		return failed(err)
	}
	return access(path, "read", unix.R_OK)
}

// creatable checks that a start can create path, whose directory must exist.
func (c *checker) creatable(path string) *obstacle {
	dir := filepath.Dir(filepath.Clean(path))
	if c.isNewDataDir(dir) {
		return nil
	}
	if _, err := os.Stat(dir); err != nil {
		return failed(fmt.Errorf("cannot create %s: %w", path, err))
	}
	return access(dir, "create files in", unix.W_OK|unix.X_OK)
}

// isNewDataDir reports whether dir is the data directory, and the start will create it.
func (c *checker) isNewDataDir(dir string) bool {
	return absolute(dir) == absolute(c.cfg.WAB.Dir) && isMissing(dir)
}

func absolute(path string) string {
	if abs, err := filepath.Abs(path); err == nil {
		return abs
	}
	return path
}

// dirWithParents checks a directory that a start writes to, and creates with its parents if it is missing.
func (c *checker) dirWithParents(dir string, shared bool) *obstacle {
	if !isMissing(dir) {
		return c.writableDir(dir, shared)
	}
	for !c.isNewDataDir(dir) && isMissing(filepath.Dir(dir)) && dir != filepath.Dir(dir) {
		dir = filepath.Dir(dir)
	}
	if c.isNewDataDir(dir) {
		return nil
	}
	return c.creatable(dir)
}

func (c *checker) writableDir(dir string, shared bool) *obstacle {
	if o := c.dir(dir, shared); o != nil {
		return o
	}
	return access(dir, "create files in", unix.W_OK|unix.X_OK)
}

// dir checks a directory that must exist, and that no other user may be able to change.
func (c *checker) dir(dir string, shared bool) *obstacle {
	info, err := os.Stat(dir)
	if err != nil {
		return failed(err)
	}
	if !info.IsDir() {
		return failed(fmt.Errorf("%s: %w", dir, syscall.ENOTDIR))
	}
	return c.protected(dir, info, ownership.CheckFolder(dir, shared))
}

// link checks the owner of a configured directory that is a symbolic link.
func link(dir string) *obstacle {
	_, err := ownership.FollowLink(dir)
	if errors.Is(err, ownership.ErrForeign) {
		return &obstacle{thisUser, err}
	}
	return failed(err)
}

// protected takes the verdict of package ownership on path, and finds its cause.
func (c *checker) protected(path string, info fs.FileInfo, verdict error) *obstacle {
	if verdict == nil {
		return nil
	}
	modeErr := ownership.CheckMode(path, info)
	switch {
	case modeErr == nil:
		return &obstacle{thisUser, verdict}
	case c.ownerRepairs(path, info) && isOurs(info):
		return nil
	case c.ownerRepairs(path, info):
		return &obstacle{thisUser, verdict}
	}
	return &obstacle{thisMachine, modeErr}
}

// ownerRepairs reports whether a start by the owner of path corrects its mode.
func (c *checker) ownerRepairs(path string, info fs.FileInfo) bool {
	return ownership.CanRestrict(info) && c.own.Covers(path)
}

// file checks a file that a start opens for writing, and creates if it is missing.
func (c *checker) file(path string, shared bool) *obstacle {
	info, err := os.Lstat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return c.creatable(path)
	case err != nil:
		return failed(err)
	case !info.Mode().IsRegular():
		return failed(fmt.Errorf("%s: %w", path, vfs.ErrNotRegular))
	}
	if shared {
		if o := c.protected(path, info, ownership.CheckFile(path, info)); o != nil {
			return o
		}
	}
	return access(path, "write to", unix.R_OK|unix.W_OK)
}
