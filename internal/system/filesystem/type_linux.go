package filesystem

import (
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

func readMounts() mountTable {
	mounts, _ := os.ReadFile("/proc/self/mountinfo") // a container may lack it
	return parseMounts(string(mounts))
}

func readLayers() []layer { return readMounts().layers() }

// mountOf returns the zero mount if mountinfo does not have the device of path.
func mountOf(path string) (mount, error) {
	var file unix.Stat_t
	if err := unix.Stat(path, &file); err != nil {
		return mount{}, err
	}
	device := fmt.Sprintf("%d:%d", unix.Major(uint64(file.Dev)), unix.Minor(uint64(file.Dev)))
	return readMounts().ofDevice(device), nil
}

// mountCaveat returns the caveat that the table of mounts shows for an existing directory, or "".
func mountCaveat(dir string) string {
	m, _ := mountOf(dir) // the zero mount has no caveat
	return caveatOf(m, func(upper string) Type {
		t, _ := typeOf(upper) // a container cannot see the path of its upper layer
		return t
	})
}

// typeOf prefers the table of mounts, because statfs gives all of FUSE one number, and ext2 to ext4 another.
func typeOf(path string) (Type, error) {
	if m, err := mountOf(path); err != nil || m.kind != "" {
		return m.kind, err
	}
	var system unix.Statfs_t
	if err := unix.Statfs(path, &system); err != nil {
		return "", nil // its parent may be on another file system
	}
	return typeOfMagic(uint32(system.Type)), nil
}

// printable drops what a terminal would interpret. Whoever mounts FUSE chooses the name of its subtype.
func printable(name string) Type {
	return Type(strings.Map(func(r rune) rune {
		if r <= ' ' || r > '~' {
			return -1
		}
		return r
	}, name))
}

func typeOfMagic(magic uint32) Type {
	return map[uint32]Type{
		unix.EXT4_SUPER_MAGIC: "ext4", unix.XFS_SUPER_MAGIC: "xfs", unix.BTRFS_SUPER_MAGIC: "btrfs",
		unix.OVERLAYFS_SUPER_MAGIC: "overlay", unix.TMPFS_MAGIC: "tmpfs", unix.RAMFS_MAGIC: "ramfs",
		unix.FUSE_SUPER_MAGIC: "fuse", unix.NFS_SUPER_MAGIC: "nfs", unix.CIFS_SUPER_MAGIC: "cifs",
		unix.SMB2_SUPER_MAGIC: "smb3", unix.V9FS_MAGIC: "9p", unix.CEPH_SUPER_MAGIC: "ceph",
		unix.MSDOS_SUPER_MAGIC: "vfat", unix.EXFAT_SUPER_MAGIC: "exfat",
	}[magic]
}
