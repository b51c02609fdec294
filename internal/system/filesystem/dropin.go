//go:build linux || darwin

package filesystem

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"syscall"
)

// Explain adds a line to err with the drop-in that its unit needs, if the sandbox may have caused it. writable lists
// all directories that the program writes to, so that one drop-in suffices.
func (s Sandbox) Explain(err error, writable ...string) error {
	if err == nil || s.unit == "" {
		return err
	}
	var d dropIn
	for _, path := range pathsIn(err.Error()) {
		d.reveal(s, resolve(path))
	}
	if len(d.effects) == 0 && !strings.Contains(err.Error(), syscall.EROFS.Error()) {
		return err
	}
	for _, dir := range outermost(writable) {
		d.allowWrites(s, dir, existing(dir) == dir)
	}
	if len(d.effects) == 0 { // the file system itself is read-only
		return err
	}
	return fmt.Errorf("%w\n%s", err, d.describe(s.unit))
}

// Advice returns the drop-in that reveals the paths in a message, or "" if none is hidden. It touches no file, so it
// cannot hang on a mount.
func (s Sandbox) Advice(message string) string {
	if s.unit == "" {
		return ""
	}
	var d dropIn
	for _, path := range pathsIn(message) {
		d.reveal(s, path)
	}
	if len(d.effects) == 0 {
		return ""
	}
	return d.describe(s.unit)
}

// absolutePath ends a path at its first space, which is enough to find its mount.
var absolutePath = regexp.MustCompile(`(?:^|[\s"'(=])(/[^\s"':,;)]+)`)

// pathsIn searches the text, because the errors of other libraries do not keep their causes.
func pathsIn(message string) (paths []string) {
	for _, match := range absolutePath.FindAllStringSubmatch(message, -1) {
		paths = append(paths, match[1])
	}
	return paths
}

// outermost resolves directories, and leaves out those within another, and that of an output like /dev/stdout.
func outermost(dirs []string) (outer []string) {
	var resolved []string
	for _, dir := range dirs {
		resolved = append(resolved, resolve(dir))
	}
	slices.Sort(resolved)
	for _, dir := range resolved {
		isCovered := slices.ContainsFunc(outer, func(parent string) bool { return isWithin(dir, parent) })
		if !isCovered && dir != "/dev" {
			outer = append(outer, dir)
		}
	}
	return outer
}

// dropIn collects what a sandbox does to some paths, and the lines that undo it.
type dropIn struct {
	effects       []string
	unit, service []string // the lines of these sections
	missing       []string // directories without which systemd would refuse to start the unit
}

const shareTmp = "PrivateTmp=no"

func (d *dropIn) reveal(s Sandbox, path string) {
	switch s.restrictionOf(path) {
	case hiddenHome:
		d.service = appendNew(d.service, "ProtectHome=read-only")
	case privateTmp:
		d.service = appendNew(d.service, shareTmp)
	default:
		return
	}
	d.effects = appendNew(d.effects, "hides "+s.layerOf(path).point)
}

func (d *dropIn) allowWrites(s Sandbox, dir string, exists bool) {
	switch s.restrictionOf(dir) {
	case unrestricted:
		return
	case privateTmp:
		if !slices.Contains(d.service, shareTmp) {
			return
		}
	case hiddenHome:
		d.reveal(s, dir)
	case readOnly:
		d.effects = append(d.effects, "makes "+dir+" read-only")
		if name, isInRun := strings.CutPrefix(dir, "/run/"); isInRun && !exists { // each boot must create it
			d.service = append(d.service, "RuntimeDirectory="+unitWord(name))
			return
		}
	}
	d.unit = append(d.unit, "RequiresMountsFor="+unitWord(dir))
	d.service = append(d.service, "ReadWritePaths="+unitWord(dir))
	if !exists {
		d.missing = append(d.missing, dir)
	}
}

// describe returns one line, because the journal, the status and JSON logs would each break up several.
func (d *dropIn) describe(unit string) string {
	var lines []string
	if len(d.unit) > 0 {
		lines = append([]string{"[Unit]"}, d.unit...)
	}
	lines = slices.Concat(lines, []string{"[Service]"}, d.service)
	text := fmt.Sprintf("the unit's sandbox %s: run systemctl edit %s, add the lines `%s`, and restart it",
		strings.Join(d.effects, " and "), unit, strings.Join(lines, "` `"))
	if len(d.missing) > 0 {
		text += "; " + strings.Join(d.missing, " and ") + " must exist, and be writable for the unit's user"
	}
	return text
}

// unitWord quotes a path as in systemd.syntax(7).
func unitWord(path string) string {
	path = strings.ReplaceAll(path, "%", "%%")
	if !strings.ContainsAny(path, " \t\"'\\") {
		return path
	}
	return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(path) + `"`
}

func appendNew(list []string, text string) []string {
	if slices.Contains(list, text) {
		return list
	}
	return append(list, text)
}
