package ownership

import (
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

func TestAGroupIsPrivateOnlyIfNobodyElseIsInIt(t *testing.T) {
	const owner = "root:x:0:0::/root:/bin/sh\n\napp:x:7:8::/home/app:/bin/sh\n"
	for _, tc := range []struct {
		name, users, groups string
		want                bool
	}{
		{"no members", owner, "app:x:8:\n", true},
		{"the owner as a member", owner, "app:x:8:app", true},
		{"another member", owner, "app:x:8:app,web\n", false},
		{"a member under the group's second name", owner, "app:x:8:\nalias:x:8:web\n", false},
		{"the primary group of two", owner + "web:x:9:8:::\n", "app:x:8:\n", false},
		{"another user's private group", "web:x:9:8:::\n", "web:x:8:\n", false},
		{"a group that later users will join", owner, "users:x:8:\n", false},
		{"an unlisted group", owner, "", false},
		{"an unlisted user", "", "app:x:8:\n", false},
	} {
		if got := isPrivateGroup(tc.users, tc.groups, "7", "8"); got != tc.want {
			t.Errorf("%s: got %t, want %t", tc.name, got, tc.want)
		}
	}
}

func TestOnlyAPrivateGroupMayWrite(t *testing.T) {
	path := makeDir(t, filepath.Join(t.TempDir(), "d"), os.Geteuid(), 0o775)
	info, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	private := hasPrivateGroup(info)
	if err := CheckFolder(path, false); (err == nil) != private {
		t.Errorf("the group is private: %t; got %v", private, err)
	}
	if _, changed, err := Tighten(path); err != nil || changed == private {
		t.Errorf("the group is private: %t; tightened: %t, %v", private, changed, err)
	}
}

func TestADirectoryThatIsSharedIsRejected(t *testing.T) {
	for name, share := range map[string]func(path string) error{
		"with a group": func(path string) error { return os.Chown(path, -1, stranger) },
		"by an ACL": func(path string) error {
			// A version, and rwx for the owner, a named user, the group and the mask, but not for others.
			const rwx = 7 << 16
			acl, err := binary.Append(nil, binary.LittleEndian,
				[]uint32{2, rwx | 1, 0, rwx | 2, stranger, rwx | 4, 0, rwx | 16, 0, 32, 0})
			return errors.Join(err, unix.Setxattr(path, "system.posix_acl_access", acl, 0))
		},
	} {
		t.Run(name, func(t *testing.T) {
			path := makeDir(t, filepath.Join(t.TempDir(), "d"), os.Geteuid(), 0o770)
			if err := share(path); err != nil {
				t.Skipf("cannot share the directory: %v", err)
			}
			if err := CheckFolder(path, false); !errors.Is(err, ErrForeign) {
				t.Errorf("got %v, want ErrForeign", err)
			}
		})
	}
}
