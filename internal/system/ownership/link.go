//go:build linux || darwin || freebsd

package ownership

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// FollowLink returns the target of path if its last element is a symbolic link, and otherwise path.
//
// Anybody can create a link in a directory such as /tmp, and would so choose which of our directories we write to.
// FollowLink therefore returns an ErrForeign unless the link belongs to this user, to root or to the target's owner.
func FollowLink(path string) (string, error) {
	link, err := os.Lstat(filepath.Clean(path))
	if err != nil || link.Mode().Type() != fs.ModeSymlink {
		return path, nil // opening the path reports the error
	}
	target, err := filepath.EvalSymlinks(filepath.Clean(path))
	if err != nil {
		return "", fmt.Errorf("follow the link %s: %w", path, err)
	}
	info, err := os.Stat(target)
	if err != nil {
		return "", fmt.Errorf("follow the link %s: %w", path, err)
	}
	owner := ownerOf(link)
	trusted := owner == uint32(os.Geteuid()) || owner == root || owner == ownerOf(info)
	if !trusted {
		return "", fmt.Errorf("the link %s belongs to user id %d: %w; use the path that it points to", path, owner,
			ErrForeign)
	}
	return target, nil
}
