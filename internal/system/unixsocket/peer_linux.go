package unixsocket

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

func peer(fd int) (Credentials, error) {
	cred, err := unix.GetsockoptUcred(fd, unix.SOL_SOCKET, unix.SO_PEERCRED)
	if err != nil {
		return Credentials{}, err
	}
	return Credentials{UID: cred.Uid, GID: cred.Gid, PID: cred.Pid}, nil
}

// peerGroups returns the supplementary groups that the peer had when it connected, or nil before Linux 4.13.
func peerGroups(fd int) []uint32 {
	const groupBytes = 4
	size := uint32(groupBytes)
	for { // after ERANGE, size is what the groups need
		groups := make([]uint32, size/groupBytes)
		_, _, errno := unix.Syscall6(unix.SYS_GETSOCKOPT, uintptr(fd), unix.SOL_SOCKET, unix.SO_PEERGROUPS,
			uintptr(unsafe.Pointer(&groups[0])), uintptr(unsafe.Pointer(&size)), 0)
		if errno == 0 {
			return groups[:size/groupBytes]
		}
		if errno != unix.ERANGE {
			return nil
		}
	}
}
