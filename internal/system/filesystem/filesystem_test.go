//go:build linux || darwin || freebsd

package filesystem

import (
	"errors"
	"strings"
	"syscall"
	"testing"
)

func TestWhatEachTypeIsWorth(t *testing.T) {
	for _, tc := range []struct {
		is                   Type
		name, caveat, remedy string // an empty caveat or remedy means that there is none
	}{
		{"ext4", "ext4", "", ""},
		{"overlay", "overlay", "", ""},
		{"", "an unknown file system", "", ""},
		{"tmpfs", "tmpfs", "only in memory", ""},
		{"exfat", "exfat", "", "umask=077"},
		{"fuseblk", "FUSE (fuseblk)", "that program honors fsync", "umask=077"},
		{"fuse.sshfs", "FUSE (fuse.sshfs)", "that program honors fsync", "mount it so that"},
		{"nfs4", "NFS (nfs4)", "the server honors fsync", "on the server"},
		{"cifs", "CIFS (cifs)", "the server honors fsync", "dir_mode=0700"},
		{"9p", "9p", "the server honors fsync", "on the server"},
	} {
		remedy := ""
		if tc.is.Emulated() {
			remedy = tc.is.ModeRemedy("")
		}
		says := func(got, want string) bool { return strings.Contains(got, want) && (got == "") == (want == "") }
		if tc.is.String() != tc.name || !says(tc.is.AckCaveat(), tc.caveat) || !says(remedy, tc.remedy) {
			t.Errorf("%s: the name is %q, the caveat %q, and the remedy %q", tc.name, tc.is, tc.is.AckCaveat(), remedy)
		}
	}
}

func TestOnlyAMissingOperationBlamesTheFileSystem(t *testing.T) {
	dir := t.TempDir()
	for _, tc := range []struct {
		explain func(error, string) error
		cause   error
		blames  bool
	}{
		{ExplainLock, syscall.ENOLCK, true},
		{ExplainLock, syscall.EBADF, true},
		{ExplainLock, syscall.ENOSYS, true},
		{ExplainLock, syscall.EWOULDBLOCK, false},
		{ExplainDirSync, syscall.EINVAL, true},
		{ExplainDirSync, syscall.EIO, false},
	} {
		err := tc.explain(tc.cause, dir)
		if blames := strings.Contains(err.Error(), " is on "+Of(dir).String()); blames != tc.blames ||
			!errors.Is(err, tc.cause) {
			t.Errorf("%v became: %v", tc.cause, err)
		}
	}
}
