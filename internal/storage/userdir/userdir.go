//go:build linux || darwin || freebsd || windows

// Package userdir opens a directory whose path a user has configured. Unlike in package vfs, the path may end in a
// symbolic link, as /tmp does on macOS. Links inside the directory are still not followed.
package userdir

import (
	"fmt"

	"github.com/weir-agent/weir/internal/system/ownership"
	"github.com/weir-agent/weir/wab/vfs"
)

// Open is like [vfs.OpenDir].
func Open(path string) (*vfs.Dir, error) { return follow(path, vfs.OpenDir) }

// OpenPrivate is like [vfs.OpenPrivate].
func OpenPrivate(path string) (*vfs.Dir, error) { return follow(path, vfs.OpenPrivate) }

// OpenShared is like [vfs.OpenShared].
func OpenShared(path string) (*vfs.Dir, error) { return follow(path, vfs.OpenShared) }

func follow(path string, open func(string) (*vfs.Dir, error)) (*vfs.Dir, error) {
	target, err := ownership.FollowLink(path)
	if err != nil {
		return nil, err
	}
	return open(target)
}

// WhileLocked calls change with the lock on the directory, which may still be open to other users. That keeps a
// process from changing the permissions of a directory that another one is using. If the directory cannot be opened,
// it does nothing, and leaves the report to the caller's own attempt.
func WhileLocked(path string, change func()) error {
	dir, err := Open(path)
	if err != nil {
		return nil
	}
	defer dir.Close() // nothing is written through it
	lock, err := dir.Lock(".")
	if err != nil {
		return fmt.Errorf("wab: lock the data directory: %w", err)
	}
	change()
	return lock.Close()
}
