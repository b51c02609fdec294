//go:build linux || darwin || freebsd || windows

package ownfiles

import (
	"os"
	"path/filepath"
	"slices"
)

// Covers reports whether path, which exists, is among the files and directories that Tighten repairs. The data
// directory need not exist yet.
func (o Set) Covers(path string) bool {
	target, dataDir := resolve(path), resolve(o.DataDir)
	if name, err := filepath.Rel(dataDir, target); err == nil && filepath.IsLocal(name) {
		if name == "." || o.matches(name) || o.matches(name+"/") {
			return true
		}
	}
	_, err := os.Stat(dataDir)
	isNew := err != nil
	for _, p := range o.places() {
		if isNew { // it will get the group and the setgid bit of its parent
			p.sameGroup = hasSameGroup(p.dir, filepath.Dir(dataDir))
			p.aboveDataDir = contains(p.dir, filepath.Dir(dataDir))
		}
		isInPlace := resolve(filepath.Dir(path)) == p.dir && slices.Contains(p.names, filepath.Base(path))
		if p.isOwn() && (target == p.dir || isInPlace) {
			return true
		}
	}
	return false
}
