//go:build linux || darwin || freebsd

package unixsocket

import (
	"errors"
	"fmt"
	"os/user"
	"strconv"

	"golang.org/x/sys/unix"
)

// Modes for Share. Root can always connect.
const (
	ModeOwner     = "0600"
	ModeGroup     = "0660"
	ModeEverybody = "0666"
)

// Share lets users other than the owner connect. group is a name or a number; if it is empty, the
// socket keeps the process's group. The users also need access to the socket's directory.
// A socket that the service manager created for another user keeps its mode and group.
func (s *Socket) Share(mode, group string) error {
	bits := bitsOf(mode)
	if bits == 0 {
		return fmt.Errorf("unix socket: mode %q: use %s, %s or %s", mode, ModeOwner, ModeGroup, ModeEverybody)
	}
	s.mode = mode
	s.group = group
	if s.foreign {
		return nil
	}
	var st unix.Stat_t
	if err := unix.Lstat(s.path, &st); err != nil || idOf(&st) != s.id {
		return fmt.Errorf("unix socket: %s was replaced while it was being created", s.path)
	}
	after := audienceOf(bits, st.Gid)
	if group != "" {
		gid, err := groupID(group)
		if err != nil {
			return fmt.Errorf("unix socket: %w", err)
		}
		if err := unix.Lchown(s.path, -1, gid); err != nil {
			return fmt.Errorf("unix socket: change the group of %s to %s: %w: this process's user must be a "+
				"member of it",
				s.path, group, err)
		}
		after.gid = uint32(gid)
	}
	if before := audienceOf(uint32(st.Mode), st.Gid); !after.includes(before) {
		s.narrowedTo = &after
	}
	if err := unix.Chmod(s.path, bits); err != nil {
		return fmt.Errorf("unix socket: set the mode of %s: %w", s.path, err)
	}
	return nil
}

// bitsOf returns 0 for a mode that Share does not take.
func bitsOf(mode string) uint32 {
	return map[string]uint32{ModeOwner: 0o600, ModeGroup: 0o660, ModeEverybody: 0o666}[mode]
}

func groupID(group string) (int, error) {
	if gid, err := strconv.ParseUint(group, 10, 31); err == nil {
		return int(gid), nil
	}
	g, err := user.LookupGroup(group)
	if _, ok := errors.AsType[user.UnknownGroupError](err); ok {
		return 0, fmt.Errorf("there is no group %s on this machine", group)
	}
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(g.Gid)
}
