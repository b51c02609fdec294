//go:build linux || darwin || freebsd

package ownfiles

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/weir-agent/weir/internal/base/shell"
)

// ExplainDenied adds the owner and the remedy to a lack of permission, if another user owns one of the program's files
// that this user cannot use. It returns other errors unchanged.
func (o Set) ExplainDenied(err error) error {
	if !errors.Is(err, fs.ErrPermission) {
		return err
	}
	var advice string
	// look reports whether the search goes on. remedy is what must be given to this user.
	look := func(path, remedy string) bool {
		if owner, isDenied := deniedBy(path); isDenied && advice == "" {
			advice = fmt.Sprintf("%s belongs to user id %d; run this program as that user, or run: chown -R %d %s", path,
				owner, os.Geteuid(), shell.Word(remedy))
		}
		return advice == ""
	}
	if look(o.DataDir, o.DataDir) {
		o.walk(o.DataDir, "", func(path string, _ bool) bool { return look(path, o.DataDir) })
	}
	for _, dir := range o.IdentityDirs {
		look(dir, dir)
		look(filepath.Join(dir, keyFile), dir)
	}
	for _, file := range o.Locked {
		look(file, file)
		look(file+lockSuffix, file+lockSuffix)
	}
	if advice == "" {
		return err
	}
	return fmt.Errorf("%w: %s", err, advice)
}

// deniedBy returns the owner of path, if that is another user and this user cannot use the file.
func deniedBy(path string) (owner uint32, isDenied bool) {
	var st syscall.Stat_t
	if syscall.Stat(path, &st) != nil || int(st.Uid) == os.Geteuid() {
		return 0, false
	}
	needed := uint32(unix.R_OK | unix.W_OK)
	if st.Mode&syscall.S_IFMT == syscall.S_IFDIR {
		needed |= unix.X_OK
	}
	return st.Uid, errors.Is(unix.Access(path, needed), fs.ErrPermission)
}
