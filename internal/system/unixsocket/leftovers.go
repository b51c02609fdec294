//go:build linux || darwin || freebsd

package unixsocket

import (
	"fmt"
	"os"
	"slices"

	"golang.org/x/sys/unix"
)

// AnyUser stands for a user who owns all files.
const AnyUser = -1

// CheckLeftovers returns the error with which Listen, called by the user uid, would refuse the files that are at path
// and beside it. It changes nothing, and does not mind a process that listens there.
func CheckLeftovers(path string, uid int) error {
	var st unix.Stat_t
	if unix.Lstat(path+lockSuffix, &st) == nil {
		if err := checkLockFile(path+lockSuffix, &st, uid); err != nil {
			return err
		}
	}
	if unix.Lstat(path, &st) == nil {
		return checkRemovable(path, &st, uid)
	}
	return nil
}

func belongsTo(st *unix.Stat_t, uid int) bool { return uid == AnyUser || int(st.Uid) == uid }

func checkLockFile(name string, st *unix.Stat_t, uid int) error {
	if st.Mode&unix.S_IFMT != unix.S_IFREG || !belongsTo(st, uid) {
		return fmt.Errorf("unix socket: the lock %s is not a regular file owned by this user", name)
	}
	return nil
}

func checkRemovable(path string, st *unix.Stat_t, uid int) error {
	switch {
	case st.Mode&unix.S_IFMT != unix.S_IFSOCK:
		return fmt.Errorf("unix socket: %s exists and is not a socket; not removing it", path)
	case !belongsTo(st, uid):
		return fmt.Errorf("unix socket: the socket %s belongs to user id %d; not removing it", path, st.Uid)
	}
	return nil
}

// CheckGroup returns an error if this process cannot give a socket to the group with Share.
func CheckGroup(group string) error {
	gid, err := groupID(group)
	if err != nil {
		return err
	}
	groups, err := os.Getgroups()
	if err != nil {
		return fmt.Errorf("get the groups of this process: %w", err)
	}
	if os.Geteuid() != 0 && gid != os.Getegid() && !slices.Contains(groups, gid) {
		return fmt.Errorf("user id %d is not a member of the group %s", os.Geteuid(), group)
	}
	return nil
}
