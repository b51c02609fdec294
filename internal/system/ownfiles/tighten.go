//go:build linux || darwin || freebsd || windows

package ownfiles

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"

	"github.com/weir-agent/weir/internal/system/ownership"
)

// maxLoggedRepairs limits the lines about single paths. The kubelet changes every file of a volume.
const maxLoggedRepairs = 10

// Tighten repairs the modes of a program's own files: other users lose write permission, and on a private key all
// permissions. It logs the changes under key, the setting that names the data directory. What stays too wide is
// refused when it is opened.
func Tighten(log *slog.Logger, key string, own Set) {
	dataDir, err := ownership.FollowLink(own.DataDir)
	if err != nil {
		return // opening the directory reports it
	}
	r := repair{log: log, key: key}
	places := own.places() // before the repair removes the evidence
	if !r.folder(dataDir) {
		return
	}
	for _, p := range places {
		if p.isOwn() && r.folder(p.dir) {
			r.files(p)
		}
	}
	own.walk(dataDir, ".", func(path string, isDir bool) bool {
		if isDir {
			return r.folder(path)
		}
		r.path(path, ownership.Tighten)
		return true
	})
	if r.changed > maxLoggedRepairs {
		log.Warn("restricted the permissions of more paths", "setting", key, "paths", r.changed-maxLoggedRepairs)
	}
}

// repair is the state of one call of Tighten.
type repair struct {
	log     *slog.Logger
	key     string
	changed int
	failed  int
}

// folder repairs dir itself. It returns false if another user can still choose what the names in it refer to.
func (r *repair) folder(dir string) (safe bool) {
	r.path(dir, ownership.Tighten)
	return ownership.CheckFolder(dir, false) == nil
}

func (r *repair) files(p place) {
	for _, name := range p.names {
		restrict := ownership.Tighten
		if name == keyFile {
			restrict = ownership.MakePrivate
		}
		r.path(filepath.Join(p.dir, name), restrict)
	}
}

func (r *repair) path(path string, restrict func(string) (fs.FileMode, bool, error)) {
	was, changed, err := restrict(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		r.failed++
		if r.failed <= maxLoggedRepairs { // a mount with fixed modes fails for every file
			r.log.Warn("could not restrict the data directory's permissions", "setting", r.key, "error", err)
		}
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
