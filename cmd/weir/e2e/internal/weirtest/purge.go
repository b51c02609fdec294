package weirtest

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/test/launchtest"
)

// PurgeKeeps runs the purge step of the Debian package on a copy of a data directory, and reports whether that keeps
// it. All absolute paths of the script are moved into a temporary directory.
func PurgeKeeps(t *testing.T, dataDir string) bool {
	t.Helper()
	script, err := os.ReadFile(filepath.Join(launchtest.Root(), "deploy/deb/postrm"))
	if err != nil {
		t.Fatal(err)
	}
	root := t.TempDir()
	data := filepath.Join(root, "var/lib/weir")
	if err := os.MkdirAll(filepath.Dir(data), 0o700); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("cp", "-R", dataDir, data).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	_, body, _ := strings.Cut(string(script), "\n") // after the interpreter
	body = regexp.MustCompile(`([\s"'=(])/`).ReplaceAllString(body, "${1}./")
	const stubs = "getent() { return 1; }; userdel() { :; }; systemctl() { :; }\n"
	purge := exec.Command("sh", "-c", stubs+body, "postrm", "purge")
	purge.Dir = root
	purge.Env = []string{"PATH=/usr/bin:/bin"} // dpkg gives the script the essential tools, whatever the user has
	if out, err := purge.CombinedOutput(); err != nil {
		t.Fatalf("purge: %v: %s", err, out)
	}
	_, err = os.Stat(data)
	return err == nil
}
