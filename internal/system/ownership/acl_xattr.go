//go:build linux || darwin

package ownership

import (
	"errors"

	"golang.org/x/sys/unix"
)

// mayHaveACL reports whether path may have an access control list. The group's permission then
// stands for all users on the list.
func mayHaveACL(path string) bool {
	_, err := unix.Getxattr(path, "system.posix_acl_access", nil)
	return !errors.Is(err, unix.ENODATA) && !errors.Is(err, unix.ENOTSUP)
}
