package command

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/weir-agent/weir/internal/test/testtier"
)

const repository = "../../.."

func read(t *testing.T, name string) []byte {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(repository, name))
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// The Go client is part of this module, so it has no file of its own.
func TestEverythingHasOneVersion(t *testing.T) {
	for name, pattern := range map[string]string{
		"clients/c/CMakeLists.txt":                   `project\(weir VERSION (\S+)`,
		"clients/java/pom.xml":                       `weir-client</artifactId>\s*<version>(.*)</version>`,
		"clients/java/README.md":                     `weir-client</artifactId>\s*<version>(.*)</version>`,
		"clients/python/pyproject.toml":              `(?m)^version = "(.*)"`,
		"clients/python-weida/pyproject.toml":        `(?m)^version = "(.*)"`,
		"clients/rust/Cargo.toml":                    `(?m)^version = "(.*)"`,
		"clients/typescript-weida/package.json":      `"weida-client",\s*"version": "(.*)"`,
		"clients/typescript-weida/package-lock.json": `"weida-client",\s*"version": "(.*)"`,
		"clients/typescript/package.json":            `"weir-client",\s*"version": "(.*)"`,
		"clients/typescript/package-lock.json":       `"weir-client",\s*"version": "(.*)"`,
	} {
		found := regexp.MustCompile(pattern).FindAllSubmatch(read(t, name), -1)
		if len(found) == 0 {
			t.Errorf("%s has no version", name)
		}
		for _, m := range found {
			if string(m[1]) != number {
				t.Errorf("%s has version %s, want %s", name, m[1], number)
			}
		}
	}
}

func TestFlagAndCommandPrintTheVersion(t *testing.T) {
	for _, arg := range []string{"version", "--version"} {
		var out strings.Builder
		root := &cobra.Command{Use: "weir"}
		root.SetOut(&out)
		AddVersion(root, "wire version 1", nil)
		if err := Run(root, []string{arg}, &out); err != nil || !strings.HasPrefix(out.String(), "weir v"+number+", ") {
			t.Errorf("%s: %q, %v", arg, &out, err)
		}
	}
}

func TestCommitIsKnownHoweverTheBinaryWasBuilt(t *testing.T) {
	pseudo := debug.Module{Version: "v0.0.0-20260102030405-0123456789ab"}
	checkout := []debug.BuildSetting{{Key: "vcs.revision", Value: "full"}, {Key: "vcs.modified", Value: "true"}}
	for want, info := range map[string]debug.BuildInfo{
		"0123456789ab": {Main: pseudo},
		"full+changes": {Main: pseudo, Settings: checkout},
		"":             {Main: debug.Module{Version: "(devel)"}},
	} {
		if got := commitOf(&info); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestAnArchiveKnowsItsCommit(t *testing.T) {
	for stamp, want := range map[string]string{"0123abcd 1767225600": "0123abcd", "$Format:%H %ct$": ""} {
		if got := archivedCommit(stamp); got != want {
			t.Errorf("%q: got %q, want %q", stamp, got, want)
		}
	}
}

func TestLaterPackagesSortLater(t *testing.T) {
	testtier.Full(t)
	if _, err := exec.LookPath("dpkg"); err != nil {
		t.Skip("needs dpkg")
	}
	dir := t.TempDir()
	for _, name := range []string{"deploy/build.sh", "cmd/internal/command/version.go"} {
		if err := os.MkdirAll(filepath.Join(dir, filepath.Dir(name)), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(dir, name), read(t, name), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	last := "0.0.0+ffffffffffff" // the highest that a package of d0e41e2 or 5388857 can have
	// A rebase gives several commits the same time.
	for _, day := range []string{"01", "01", "01", "02", "10"} {
		cmd := exec.Command("sh", "-ec", "git init -q; git -c user.name=test -c user.email=test@localhost "+
			"commit -q --allow-empty -m next; sh deploy/build.sh version")
		cmd.Dir = dir
		cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "GIT_COMMITTER_DATE=2026-01-" + day + "T00:00:00Z"}
		out, err := cmd.Output()
		next := strings.TrimSpace(string(out))
		if err != nil || !strings.HasPrefix(next, number+"-") {
			t.Fatalf("the package has version %q, %v, want %s and a revision", next, err, number)
		}
		if err := exec.Command("dpkg", "--compare-versions", last, "lt", next).Run(); err != nil {
			t.Errorf("%s does not sort after %s: %v", next, last, err)
		}
		last = next
	}
}

func TestOnlyADaemonFromTheLastReleaseOnIsAccepted(t *testing.T) {
	releases := regexp.MustCompile(`(?m)^\| ([\d.]+) \|`).FindSubmatch(read(t, "docs/reference/compatibility.md"))
	if last := string(releases[1]); last != lastRelease {
		t.Errorf("the last release is %s, but lastRelease is %s", last, lastRelease)
	}
	for version, isAccepted := range map[string]bool{
		"v" + number: true, "v" + lastRelease: true, lastRelease + "-1~bpo": true, "v1.100.0": true, "v2.0.0": true,
		"v1.7.0": false, "v1.7.12+local": false, "v0.0.0-20261130000000-d0e41e2aaaaa": false, "(devel)": false,
	} {
		if err := CheckDaemon(version); (err == nil) != isAccepted {
			t.Errorf("%s: %v", version, err)
		}
	}
}
