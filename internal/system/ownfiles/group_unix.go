//go:build linux || darwin || freebsd

package ownfiles

import "golang.org/x/sys/unix"

func hasSameGroup(dir, dataDir string) bool {
	var own, data unix.Stat_t
	if unix.Stat(dir, &own) != nil || unix.Stat(dataDir, &data) != nil {
		return false
	}
	return own.Gid == data.Gid && own.Mode&data.Mode&unix.S_ISGID != 0 && own.Mode&unix.S_IWGRP != 0
}
