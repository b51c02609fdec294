//go:build linux || darwin

// Macos runs tests on Linux with the code that a Mac would run. Its arguments are a go test command, to which it adds
// the packages that differ between the systems. Run it from the top directory; see
// docs/development/testing.md, "macOS".
//
// The source files stay as they are. An overlay makes these changes:
//
//   - Each file that is built only for Linux gives way to the fallback, such as ingest/poller_other.go. It stays if
//     its counterpart needs the real kernel, as wab/vfs/sys_darwin.go does.
//   - runtime.GOOS is "darwin".
//   - The path of a socket has at most 103 bytes.
//
// The temporary directory is a symbolic link, as /tmp is on a Mac.
package main

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"go/build"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "macos:", err)
		os.Exit(1)
	}
}

func run(command []string) error {
	if len(command) == 0 {
		return errors.New("usage: macos go test [FLAG...] [PACKAGE...]")
	}
	if runtime.GOOS != "linux" {
		return errors.New("the simulation needs Linux; on a Mac, run make test")
	}
	scratch, err := os.MkdirTemp("", "macos")
	if err != nil {
		return err
	}
	defer os.RemoveAll(scratch)
	changes, err := findChanges(".")
	if err != nil {
		return err
	}
	overlay, err := writeOverlay(scratch, changes)
	if err != nil {
		return err
	}
	link, err := shortLinkTo(scratch)
	if err != nil {
		return err
	}
	defer os.Remove(link)

	cmd := exec.Command(command[0], append(command[1:], changedPackages(changes)...)...)
	// The tests pass GOFLAGS on when they build the binaries.
	cmd.Env = append(os.Environ(), "TMPDIR="+link, "GOFLAGS="+os.Getenv("GOFLAGS")+" -overlay="+overlay)
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	return cmd.Run()
}

// findChanges returns the new text of each file below top that changes, or nil for one that is left out.
func findChanges(top string) (map[string][]byte, error) {
	changes := map[string][]byte{}
	err := filepath.WalkDir(top, func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		// The harnesses in internal/test deal with the real system.
		unchanged := []string{".git", "bin", "node_modules", "target", "testdata", "test"}
		if entry.IsDir() && slices.Contains(unchanged, entry.Name()) {
			return fs.SkipDir
		}
		if entry.IsDir() || filepath.Ext(path) != ".go" {
			return nil
		}
		original, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		if text := simulated(path, original); !bytes.Equal(text, original) {
			changes[path] = text
		}
		return nil
	})
	return changes, err
}

var buildConstraint = regexp.MustCompile(`(?m)^//go:build .*$`)

// simulated returns the text that takes the place of a file, or nil.
func simulated(path string, text []byte) []byte {
	onLinux := isBuiltFor("linux", path)
	onMacOS := isBuiltFor("darwin", path)
	switch {
	case needsOwnKernel(path):
		return text
	case onLinux && !onMacOS:
		return nil
	case onMacOS && !onLinux:
		text = buildConstraint.ReplaceAll(text, nil)
	}
	// Each replacement keeps the original in it, so that the imports are still used.
	return []byte(strings.NewReplacer(
		"runtime.GOOS", `("darwin" + runtime.GOOS[:0])`,
		"len(syscall.RawSockaddrUnix{}.Path)", "(104 + 0*len(syscall.RawSockaddrUnix{}.Path))",
	).Replace(string(text)))
}

func isBuiltFor(system, path string) bool {
	context := build.Default
	context.GOOS = system
	matches, _ := context.MatchFile(filepath.Split(path)) // the compiler reports a file that cannot be parsed
	return matches
}

// needsOwnKernel reports whether a file is one of a pair whose names end in _linux and _darwin.
func needsOwnKernel(path string) bool {
	if name, ok := strings.CutSuffix(path, "_linux.go"); ok {
		_, err := os.Stat(name + "_darwin.go")
		return err == nil
	}
	return strings.HasSuffix(path, "_darwin.go")
}

// changedPackages returns the packages that get other code, not just other tests or fewer files.
func changedPackages(changes map[string][]byte) []string {
	packages := map[string]bool{}
	for path, text := range changes {
		if text != nil && !strings.HasSuffix(path, "_test.go") && isBuiltFor("darwin", path) {
			packages["./"+filepath.Dir(path)] = true
		}
	}
	return slices.Sorted(maps.Keys(packages))
}

func writeOverlay(dir string, changes map[string][]byte) (path string, err error) {
	replace := map[string]string{}
	for original, text := range changes {
		original, err := filepath.Abs(original)
		if err != nil {
			return "", err
		}
		if text == nil {
			replace[original] = ""
			continue
		}
		replace[original] = filepath.Join(dir, fmt.Sprint(len(replace), ".go.txt"))
		if err := os.WriteFile(replace[original], text, 0o600); err != nil {
			return "", err
		}
	}
	text, _ := json.Marshal(map[string]any{"Replace": replace}) // cannot fail
	path = filepath.Join(dir, "overlay.json")
	return path, os.WriteFile(path, text, 0o600)
}

// shortLinkTo creates a link whose path is so short that package shorttemp accepts it.
func shortLinkTo(dir string) (link string, err error) {
	const tries = 100
	for range tries {
		link = "/tmp/" + rand.Text()[:3]
		if err = os.Symlink(dir, link); !errors.Is(err, fs.ErrExist) {
			break
		}
	}
	return link, err
}
