//go:build linux || darwin || freebsd

package unixsocket

import (
	"fmt"
	"net"
	"os"
	"slices"

	"golang.org/x/sys/unix"
)

// ShareAt is like Socket.Share, for a socket that the service manager holds while no daemon runs.
func ShareAt(path, mode, group string) error {
	var st unix.Stat_t
	if err := unix.Lstat(path, &st); err != nil {
		return fmt.Errorf("unix socket: stat %s: %w", path, err)
	}
	if st.Mode&unix.S_IFMT != unix.S_IFSOCK {
		return fmt.Errorf("unix socket: %s is not a socket", path)
	}
	s := Socket{path: path, id: idOf(&st), foreign: int(st.Uid) != os.Geteuid()}
	return s.Share(mode, group)
}

// audience is who may connect to a socket, besides its owner and root.
type audience struct {
	everybody bool
	members   bool // of gid
	gid       uint32
}

func audienceOf(mode, gid uint32) audience {
	return audience{everybody: mode&unix.S_IWOTH != 0, members: mode&unix.S_IWGRP != 0, gid: gid}
}

// includes reports whether a has everybody that other has.
func (a audience) includes(other audience) bool {
	hasItsMembers := !other.members || a.members && a.gid == other.gid
	return a.everybody || !other.everybody && hasItsMembers
}

// Admits reports whether the peer of nc has the access that Share has set. The kernel checks that only at connect(2),
// and a socket of the service manager keeps the connections that were made under its earlier mode and group.
func (s *Socket) Admits(nc *net.UnixConn) bool {
	if s.narrowedTo == nil {
		return true
	}
	var st unix.Stat_t
	wasWidenedSince := unix.Lstat(s.path, &st) == nil && !s.narrowedTo.includes(audienceOf(uint32(st.Mode), st.Gid))
	if wasWidenedSince { // by an operator, so the kernel's check decides again
		return true
	}
	cred, err := Peer(nc)
	if err != nil {
		return false
	}
	if cred.UID == 0 || int(cred.UID) == os.Geteuid() {
		return true
	}
	groups := []uint32{cred.GID}
	if raw, err := nc.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { groups = append(groups, peerGroups(int(fd))...) }) // unless nc is closed
	}
	return s.narrowedTo.members && slices.Contains(groups, s.narrowedTo.gid)
}
