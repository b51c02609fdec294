package daemon

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/system/ownership"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/wab"
)

// plant creates the files of another program, which all users may change. The result checks that they still may.
func plant(t *testing.T, dir string, names ...string) (wantUnchanged func()) {
	t.Helper()
	for _, name := range names {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, nil, 0o600)); err != nil {
			t.Fatal(err)
		}
		chmod(t, path, 0o666)
	}
	return func() {
		t.Helper()
		for _, name := range names {
			wantMode(t, filepath.Join(dir, name), 0o666)
		}
	}
}

func wantMode(t *testing.T, path string, want fs.FileMode) {
	t.Helper()
	info, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	if got := info.Mode().Perm(); got != want {
		t.Errorf("%s has mode %#o, want %#o", path, got, want)
	}
}

func TestOtherProgramsFilesInTheDataDirectoryKeepTheirModes(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "app")
	defer plant(t, dir, "app.db", "uploads/photo", "tls/identity.pem", "identity/identity.pem", "history/2026",
		"progress/report.txt", "quarantine/mail", "deadletters/mail", "shard_00/notes", "shard_maps/a")()
	for _, name := range []string{"uploads", "identity", "history", "deadletters", "shard_maps"} {
		chmod(t, filepath.Join(dir, name), 0o777)
		defer wantMode(t, filepath.Join(dir, name), 0o777)
	}
	if log, err := startAndStop(t, dir); err != nil {
		t.Fatalf("%v\n%s", err, log)
	}
}

func TestAStartThatFindsTheDirectoryInUseChangesNoMode(t *testing.T) {
	dir := t.TempDir()
	chmod(t, dir, 0o700)
	other, err := wab.Open(dir, wab.Options{SegmentBytes: wab.MinSegmentBytes})
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	chmod(t, dir, 0o777)
	if _, err := startAndStop(t, dir); err == nil || !strings.Contains(err.Error(), "another weir") {
		t.Errorf("got %v", err)
	}
	wantMode(t, dir, 0o777)
}

// All users stand in for the team, because weir trusts a user's private group.
func TestATeamsDirectoryIsNotTakenForAVolume(t *testing.T) {
	t.Setenv("KUBERNETES_SERVICE_HOST", "")
	for name, c := range map[string]struct {
		out       string
		recursive bool // the team has run chmod -R
	}{"parent": {".", false}, "sibling": {"out", false}, "parent after chmod -R": {".", true}} {
		t.Run(name, func(t *testing.T) {
			team := t.TempDir()
			data, out := filepath.Join(team, "d"), filepath.Join(team, c.out)
			defer plant(t, out, "notes")()
			if log, err := startAndStop(t, data); err != nil {
				t.Fatalf("%v\n%s", err, log)
			}
			chmod(t, data, fs.ModeSetgid|0o700)
			chmod(t, out, fs.ModeSetgid|0o777)
			if c.recursive {
				launchtest.ApplyFSGroup(t, team, -1)
			}
			_, err := startAndStop(t, data, "sink.file.path", filepath.Join(out, "out.jsonl"))
			if !errors.Is(err, ownership.ErrForeign) {
				t.Errorf("got %v, want a refusal", err)
			}
			wantMode(t, out, 0o777)
		})
	}
}

func TestAPodRestartsAndRepairsAllOfItsOwnFiles(t *testing.T) {
	t.Setenv("KUBERNETES_SERVICE_HOST", "127.0.0.1")
	volume := t.TempDir()
	chmod(t, volume, 0o700)
	defer plant(t, volume, "app.log")()
	flags := []string{
		"sink.file.path", volume + "/out.jsonl", "source.file.paths", volume + "/app.log", "wab.attest", "true",
		"wab.retention", "1h", "source.weida.listen", "127.0.0.1:0", "source.weida.anybody", "true",
	}
	for start := range 2 {
		if start > 0 {
			launchtest.ApplyFSGroup(t, volume, -1)
		}
		if log, err := startAndStop(t, volume+"/d", flags...); err != nil {
			t.Fatalf("%v\n%s", err, log)
		}
	}
	err := filepath.Walk(volume, func(path string, info fs.FileInfo, err error) error {
		if err == nil && info.Name() != "app.log" && info.Mode()&0o022 != 0 {
			t.Errorf("%s has mode %v", path, info.Mode())
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}
