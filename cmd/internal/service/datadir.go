//go:build linux || darwin

package service

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"syscall"

	"github.com/weir-agent/weir/internal/ownership"
)

const (
	// keyFile is the name of the private key in an identity directory.
	keyFile = "identity.pem"
	// maxLoggedRepairs limits the lines about single paths. The kubelet changes every file of a volume.
	maxLoggedRepairs = 10
)

// Tighten repairs the modes in a data directory by one rule: on whatever this user owns there, other users lose
// write permission, and on a private key all permissions. It logs the changes under key, the setting that names the
// directory. What stays too wide is refused when it is opened.
//
// elsewhere lists the other directories in which the program keeps files. They may be shared on purpose, so the rule
// applies to one of them, and to the files directly in it, only if it has the marks of the same fsGroup.
func Tighten(log *slog.Logger, key, dir string, elsewhere ...string) {
	r := repair{log: log, key: key}
	if dir, err := ownership.FollowLink(dir); err == nil { // otherwise, opening the directory reports it
		r.folder(dir, true)
	}
	for _, other := range elsewhere {
		if other, err := ownership.FollowLink(other); err == nil && hasSameFSGroup(other, dir) {
			r.folder(other, false)
		}
	}
	if r.changed > maxLoggedRepairs {
		log.Warn("restricted the permissions of more paths", "setting", key, "paths", r.changed-maxLoggedRepairs)
	}
}

// repair is the state of one call of Tighten.
type repair struct {
	log     *slog.Logger
	key     string
	changed int
}

// folder repairs dir and the files in it, and if deep is set, its subdirectories. It follows no symbolic link.
func (r *repair) folder(dir string, deep bool) {
	r.path(dir, ownership.Tighten)
	if ownership.CheckFolder(dir, false) != nil {
		return // another user could choose what the names in it refer to
	}
	entries, _ := os.ReadDir(dir) // one that we cannot list, like lost+found, has none of our files
	for _, e := range entries {
		switch path := filepath.Join(dir, e.Name()); {
		case e.IsDir() && deep:
			r.folder(path, true)
		case e.Type().IsRegular() && e.Name() == keyFile:
			r.path(path, ownership.MakePrivate)
		case e.Type().IsRegular():
			r.path(path, ownership.Tighten)
		}
	}
}

func (r *repair) path(path string, restrict func(string) (fs.FileMode, bool, error)) {
	was, changed, err := restrict(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		r.log.Warn("could not restrict the data directory's permissions", "setting", r.key, "error", err)
	}
	if !changed {
		return
	}
	r.changed++
	if r.changed <= maxLoggedRepairs {
		r.log.Warn("other users could write to the data directory or read a key, so that permission was removed",
			"setting", r.key, "path", path, "mode_was", fmt.Sprintf("%#o", was))
	}
}

// hasSameFSGroup reports whether dir looks as the kubelet leaves it for the data directory's pod: both have one group
// and the setgid bit, and that group can write to dir.
func hasSameFSGroup(dir, dataDir string) bool {
	var own, data syscall.Stat_t
	if syscall.Stat(dir, &own) != nil || syscall.Stat(dataDir, &data) != nil {
		return false
	}
	return own.Gid == data.Gid && own.Mode&data.Mode&syscall.S_ISGID != 0 && own.Mode&syscall.S_IWGRP != 0
}

// Foreign prefixes err with the setting key if err is about a path that other users could change.
// It returns other errors unchanged.
func Foreign(key string, err error) error {
	if errors.Is(err, ownership.ErrForeign) {
		return fmt.Errorf("%s: %w", key, err)
	}
	return err
}
