//go:build linux || darwin || freebsd || windows

// Package filesystem names the file system that a path is on, and knows what weir cannot rely on there.
package filesystem

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// Type is the operating system's name for a file system, such as ext4 or fuse.sshfs. It is empty if unknown.
type Type string

// Of returns the type of the file system that has path, or would have it once it is created.
func Of(path string) Type {
	t, _ := typeOf(existing(path)) // it is empty after an error
	return t
}

// AckCaveat is like Type.AckCaveat for the file system of a directory, but also knows what an overlay writes to, and
// which directories a restart deletes.
func AckCaveat(dir string) string {
	if place := CurrentSandbox().temporaryPlace(resolve(dir)); place != "" {
		return "acked records are " + place
	}
	return cmp.Or(Of(dir).AckCaveat(), mountCaveat(existing(dir)))
}

// existing returns path or its nearest parent that exists.
func existing(path string) string {
	path, err := filepath.Abs(path)
	if err != nil {
		return ""
	}
	for {
		_, err := os.Stat(path)
		if err == nil || path == filepath.Dir(path) {
			return path
		}
		path = filepath.Dir(path)
	}
}

type family uint8

const (
	ordinary family = iota
	memory
	fuse
	network
	fat // local and durable, but without modes, links or sockets
)

func (t Type) family() family {
	name, _, _ := strings.Cut(string(t), ".")
	switch name {
	case "tmpfs", "ramfs", "devtmpfs", "rootfs":
		return memory
	case "fuse", "fuseblk", "virtiofs", "macfuse", "osxfuse":
		return fuse
	case "nfs", "nfs4", "cifs", "smb3", "smbfs", "9p", "ceph", "vboxsf", "afpfs", "webdav", "lustre", "gpfs":
		return network
	case "vfat", "msdos", "exfat":
		return fat
	}
	return ordinary
}

// String returns the name for a message, such as "FUSE (fuse.sshfs)".
func (t Type) String() string {
	switch {
	case t == "":
		return "an unknown file system"
	case t == "fuse":
		return "FUSE"
	case t.family() == fuse:
		return "FUSE (" + string(t) + ")"
	case t == "nfs", t == "nfs4":
		return "NFS (" + string(t) + ")"
	case t == "cifs", t == "smb3", t == "smbfs":
		return "CIFS (" + string(t) + ")"
	}
	return string(t)
}

// AckCaveat says what an ack is worth on t. It is empty if a sync makes a record durable.
func (t Type) AckCaveat() string {
	switch t.family() {
	case memory:
		return "acked records are only in memory: they survive a crash of the process, but not a reboot or an unmount"
	case fuse:
		return "acked records survive a power failure, or a crash of the mount's program, only if that program " +
			"honors fsync"
	case network:
		return "acked records are durable only if the server honors fsync, and the lock may not keep out another machine"
	}
	return ""
}

// Emulated reports whether modes, owners and sockets may be missing on t, or be set by the mount's options.
func (t Type) Emulated() bool {
	family := t.family()
	return family == fuse || family == network || family == fat
}

// Elsewhere is the remedy that works on every mount.
const Elsewhere = "choose a directory on a local file system such as ext4"

// ModeRemedy says how a file on t, which is Emulated, becomes private to this user. command is what would do that on
// an ordinary file system. It is left out if it is empty, or known to have no effect.
func (t Type) ModeRemedy(command string) string {
	var remedy string
	switch {
	case t.family() == fat, t == "fuseblk": // exFAT or NTFS
		return fmt.Sprintf("mount it with uid=%d,umask=077, or %s", os.Geteuid(), Elsewhere)
	case t == "cifs", t == "smb3":
		return fmt.Sprintf("mount it with uid=%d,dir_mode=0700,file_mode=0600, or %s", os.Geteuid(), Elsewhere)
	case t.family() == fuse:
		remedy = fmt.Sprintf("mount it so that its files belong to user id %d and have mode 0700, or %s", os.Geteuid(),
			Elsewhere)
	default:
		remedy = "change the owner and the mode on the server, or " + Elsewhere
	}
	if command == "" {
		return remedy
	}
	return remedy + " (" + command + " helps only if the mount supports it)"
}
