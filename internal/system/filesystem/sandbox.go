//go:build linux || darwin || freebsd || windows

package filesystem

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// Sandbox is the view of the file systems that systemd or a container gives this process. The zero value restricts
// nothing.
type Sandbox struct {
	unit        string   // the service whose main process this is, or ""
	runtimeDirs []string // of that service
	isInit      bool     // this is the first process of a container
	layers      []layer  // in the order of mounting
}

// layer is a mount, as far as it matters to a sandbox.
type layer struct {
	point string
	root  string // the directory of its file system that it shows
	kind  Type
	// protected means that it is read-only although its file system is not.
	protected bool
}

// restriction is what a unit does to a path.
type restriction uint8

const (
	unrestricted restriction = iota
	readOnly                 // ProtectSystem=, or ProtectHome=read-only
	hiddenHome               // ProtectHome=yes
	privateTmp               // PrivateTmp=
)

// CurrentSandbox returns the sandbox of this process.
func CurrentSandbox() Sandbox {
	s := Sandbox{layers: readLayers(), isInit: os.Getpid() == 1}
	// Children inherit the variables. The first is missing before systemd 248.
	mainPID, hasMainPID := os.LookupEnv("SYSTEMD_EXEC_PID")
	isChildOfSystemd := os.Getenv("INVOCATION_ID") != "" && os.Getppid() == 1
	if mainPID == strconv.Itoa(os.Getpid()) || !hasMainPID && isChildOfSystemd {
		groups, _ := os.ReadFile("/proc/self/cgroup") // without it, there is no unit to name
		s.unit = serviceIn(string(groups))
		s.runtimeDirs = filepath.SplitList(os.Getenv("RUNTIME_DIRECTORY"))
	}
	return s
}

// serviceIn takes the text of /proc/PID/cgroup.
func serviceIn(groups string) string {
	for line := range strings.Lines(groups) {
		if name := filepath.Base(strings.TrimSpace(line)); strings.HasSuffix(name, ".service") {
			return name
		}
	}
	return ""
}

// layerOf returns the mount that has an absolute path.
func (s Sandbox) layerOf(path string) (found layer) {
	for _, l := range s.layers {
		if isWithin(path, l.point) && len(l.point) >= len(found.point) {
			found = l
		}
	}
	return found
}

func (s Sandbox) restrictionOf(path string) restriction {
	l := s.layerOf(path)
	isHome := slices.Contains([]string{"/home", "/root", "/run/user"}, l.point)
	switch {
	case strings.Contains(l.root, "/systemd-private-"):
		return privateTmp
	case isHome && strings.Contains(l.root, "/systemd/inaccessible/"):
		return hiddenHome
	case l.protected:
		return readOnly
	}
	return unrestricted
}

// temporaryPlace says where an absolute path is, if a restart deletes it whatever its file system.
func (s Sandbox) temporaryPlace(path string) string {
	l := s.layerOf(path)
	switch {
	case s.restrictionOf(path) == privateTmp:
		return "in a private " + l.point + ", which systemd deletes whenever the service stops"
	case slices.ContainsFunc(s.runtimeDirs, func(dir string) bool { return isWithin(path, dir) }):
		return "in a runtime directory, which a reboot deletes, and by default also a stop of the service"
	case s.unit != "" && isWithin(path, "/tmp"): // in a shell, that is the usual place for a trial
		return "in /tmp, which most systems empty at boot"
	case s.isInit && l.point == "/" && l.kind == "overlay":
		return "in the container's writable layer, which is deleted when the container is replaced"
	}
	return ""
}

// Temporary says where a file is or would be, as in "in /tmp, which …", if a restart of the service, the container
// or the machine deletes it. It returns "" otherwise, and for a device or a pipe.
func Temporary(file string) string {
	if info, err := os.Stat(file); err == nil && !info.Mode().IsRegular() {
		return ""
	}
	return whereTemporary(file)
}

// IsTemporary reports whether such a restart is known to delete a directory.
func IsTemporary(dir string) bool { return whereTemporary(dir) != "" }

func whereTemporary(path string) string {
	if place := CurrentSandbox().temporaryPlace(resolve(path)); place != "" {
		return place
	}
	if AckCaveat(path) == Type("tmpfs").AckCaveat() {
		return "only in memory, so a reboot or an unmount deletes it"
	}
	return ""
}

func isWithin(path, dir string) bool {
	return path == dir || strings.HasPrefix(path, strings.TrimSuffix(dir, "/")+"/")
}

// resolve returns the absolute path without symbolic links. Unlike filepath.EvalSymlinks, it follows a link whose
// target is missing or hidden.
func resolve(path string) string {
	const maxLinks = 40          // as in Linux
	path, _ = filepath.Abs(path) // fails only without a working directory
	done := "/"
	rest := strings.Split(path, "/")
	for links := 0; len(rest) > 0; {
		next := filepath.Join(done, rest[0])
		rest = rest[1:]
		target, err := os.Readlink(next)
		if err != nil || links == maxLinks {
			done = next
			continue
		}
		links++
		if filepath.IsAbs(target) {
			done = "/"
		}
		rest = append(strings.Split(target, "/"), rest...)
	}
	return done
}
