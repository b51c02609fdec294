//go:build linux || darwin

package main

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const top = "../../../.."

func TestTheSimulationSelectsTheFallbacks(t *testing.T) {
	t.Chdir(top)
	changes, err := findChanges(".")
	if err != nil {
		t.Fatal(err)
	}
	if text, changed := changes["ingest/poller_linux.go"]; !changed || text != nil {
		t.Error("the poller for Linux stays")
	}
	if text := changes["ingest/poller_other.go"]; text == nil || buildConstraint.Match(text) {
		t.Error("the poller's fallback is not built")
	}
	if _, changed := changes["wab/vfs/sys_linux.go"]; changed {
		t.Error("a file without a portable fallback changes")
	}
	if !strings.Contains(string(changes["internal/system/unixsocket/path.go"]), "104") {
		t.Error("socket paths keep the limit of Linux")
	}
	if got := changedPackages(changes); !slices.Contains(got, "./cmd/weir/internal/cli") {
		t.Errorf("a package that reads runtime.GOOS is missing from %v", got)
	}
}

// notOnMacOS matches what the BSD tools, bash 3.2 and make 3.81 of macOS lack.
var notOnMacOS = regexp.MustCompile(strings.Join([]string{
	`xargs (-d|--)`, `sed -i `, `sed [^|]*\\\|`, `stat -c`, `grep -\w*P`, `find .* -printf`, `install -D`, `cp --`,
	`head -n -`, `base64 -w`, `\b(sha256sum|nproc|tac|setsid)\b`, `paste -sd ?('[^']*'|,) *([|)]|$)`,
	`(declare|local) -[An]`, `\b(mapfile|readarray)\b`, `wait -n`, `&>>`, `\|&`, `\$\{\w+(,,|\^\^)`,
	`\.ONESHELL`, `\$\(file `, `^\w+ *(::=|!=)`,
}, "|"))

func TestScriptsNeedNoGNUTools(t *testing.T) {
	t.Chdir(top)
	for _, pattern := range []string{
		"Makefile", "mk/*.mk", ".ci/lint/run", "deploy/*.sh", "clients/*.sh", "clients/*/*.sh", "weida/*/*.sh",
		"README.md", "docs/*.md", "docs/*/*.md",
	} {
		files, _ := filepath.Glob(pattern) // the pattern is valid
		if len(files) == 0 {
			t.Errorf("no file matches %s", pattern)
		}
		for _, file := range files {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			portable, _, _ := strings.Cut(string(text), `[ "$(uname)" = Linux ] ||`) // the rest runs only on Linux
			for i, line := range strings.Split(portable, "\n") {
				if found := notOnMacOS.FindString(line); found != "" {
					t.Errorf("%s:%d: macOS does not have %q", file, i+1, found)
				}
			}
		}
	}
}
