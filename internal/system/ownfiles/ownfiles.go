//go:build linux || darwin || freebsd || windows

// Package ownfiles repairs the modes of the files that a program creates, and of no others.
package ownfiles

import (
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/weir-agent/weir/internal/system/ownership"
)

const (
	// keyFile is the name of the private key in an identity directory.
	keyFile    = "identity.pem"
	lockSuffix = ".lock"
)

// Set says which files a program creates. Any of its directories may also hold the files of other programs.
type Set struct {
	DataDir string
	// Patterns match the paths within DataDir, as in path.Match. That of a directory ends in a slash, or in "/..." if
	// all of its contents count too.
	Patterns []string
	// Locked has the configured paths of sockets and output files, each of which has a lock file next to it.
	Locked       []string
	IdentityDirs []string
}

// Dirs returns the directories that the program writes to.
func (o Set) Dirs() []string {
	dirs := append([]string{o.DataDir}, o.IdentityDirs...)
	for _, file := range o.Locked {
		if file != "" {
			dirs = append(dirs, filepath.Dir(file))
		}
	}
	return slices.DeleteFunc(dirs, func(dir string) bool { return dir == "" })
}

// LogPatterns returns Set.Patterns for a write-ahead log. dir is empty, or a pattern that ends in a slash.
func LogPatterns(dir string) (patterns []string) {
	const shard = "shard_[0-9][0-9]"
	for _, p := range []string{
		"LOCK", "instance", "instance.tmp", "instance.damaged-*",
		shard + "/", shard + "/seg_*", shard + "/cursor*", shard + "/chain.*",
		"progress/", "progress/" + strings.Repeat("[0-9]", 12) + "*", "quarantine/", "quarantine/" + shard + "-*",
	} {
		patterns = append(patterns, dir+p)
	}
	return patterns
}

// matches takes a path within the data directory. That of a directory ends in a slash.
func (o Set) matches(name string) bool {
	return slices.ContainsFunc(o.Patterns, func(pattern string) bool {
		if tree, isTree := strings.CutSuffix(pattern, "..."); isTree {
			return strings.HasPrefix(name, tree)
		}
		matched, _ := path.Match(pattern, name) // an invalid pattern matches nothing
		return matched
	})
}

// walk visits what the patterns match below root/dir, and enters a directory if visit returns true. It follows no
// symbolic link.
func (o Set) walk(root, dir string, visit func(path string, isDir bool) bool) {
	entries, _ := os.ReadDir(filepath.Join(root, dir)) // opening it reports the error
	for _, e := range entries {
		name := path.Join(dir, e.Name())
		switch {
		case e.Type().IsRegular() && o.matches(name):
			visit(filepath.Join(root, name), false)
		case e.IsDir() && o.matches(name+"/"):
			if visit(filepath.Join(root, name), true) {
				o.walk(root, name, visit)
			}
		}
	}
}

// place is the directory of a socket, a key or an output file.
type place struct {
	dir   string
	names []string // of the program's files in it

	inDataDir    bool // or it is the data directory
	aboveDataDir bool
	hasOthers    bool // it has entries that are not the program's
	sameGroup    bool // it and the data directory have one group and the setgid bit, and that group can write to it
	widened      bool // the group has gained access to files that the program creates as private
	inPod        bool
}

// isOwn reports whether the program may repair the directory. Outside the data directory, that takes evidence of a
// Kubernetes fsGroup. The group and the setgid bit are not enough, because a team's directory has both.
func (p place) isOwn() bool {
	switch {
	case p.inDataDir:
		return true
	case !p.sameGroup:
		return false
	case p.aboveDataDir && p.hasOthers: // probably a working directory
		return p.widened && p.inPod
	case p.aboveDataDir:
		return p.widened
	}
	return p.widened || p.inPod
}

// places looks at the configured directories that exist.
func (o Set) places() (all []place) {
	names := map[string][]string{}
	for _, file := range o.Locked {
		dir := resolve(filepath.Dir(file))
		names[dir] = append(names[dir], filepath.Base(file), filepath.Base(file)+lockSuffix)
	}
	for _, dir := range o.IdentityDirs {
		dir = resolve(dir)
		names[dir] = append(names[dir], keyFile)
	}
	delete(names, "")
	dataDir := resolve(o.DataDir)
	ownDirs := slices.Sorted(maps.Keys(names))
	dataWidened := false
	o.walk(dataDir, ".", func(path string, isDir bool) bool {
		dataWidened = dataWidened || !isDir && groupHasAccess(path)
		return !dataWidened
	})
	for _, dir := range ownDirs {
		p := place{
			dir: dir, names: names[dir], inDataDir: contains(dataDir, dir), aboveDataDir: contains(dir, dataDir),
			sameGroup: hasSameGroup(dir, dataDir), inPod: os.Getenv("KUBERNETES_SERVICE_HOST") != "",
		}
		p.widened = dataWidened || slices.ContainsFunc(p.names, func(name string) bool {
			createdPrivate := name == keyFile || strings.HasSuffix(name, lockSuffix)
			return createdPrivate && groupHasAccess(filepath.Join(dir, name))
		})
		entries, _ := os.ReadDir(dir) // one that cannot be read cannot be repaired either
		p.hasOthers = slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
			entry := filepath.Join(dir, e.Name())
			isOwnDir := contains(entry, dataDir) || slices.Contains(ownDirs, entry)
			return !isOwnDir && !slices.Contains(p.names, e.Name()) && e.Name() != "lost+found"
		})
		all = append(all, p)
	}
	return all
}

// resolve returns the absolute path of a configured directory, or "" if it is an untrusted link.
func resolve(dir string) string {
	target, err := ownership.FollowLink(dir)
	if err != nil || dir == "" {
		return ""
	}
	target, err = filepath.Abs(target)
	if err != nil {
		return ""
	}
	return target
}

// contains reports whether inner is dir or lies below it, after following all links.
func contains(dir, inner string) bool {
	dir, dirErr := filepath.EvalSymlinks(dir)
	inner, innerErr := filepath.EvalSymlinks(inner)
	relative, err := filepath.Rel(dir, inner)
	return dirErr == nil && innerErr == nil && err == nil && filepath.IsLocal(relative)
}

func groupHasAccess(file string) bool {
	const readAndWrite = 0o060
	info, err := os.Lstat(file)
	return err == nil && info.Mode().IsRegular() && info.Mode()&readAndWrite == readAndWrite
}
