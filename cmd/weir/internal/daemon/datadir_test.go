package daemon

import (
	"context"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/testaddr"
)

// startAndStop runs a daemon with the file sink on dir, and returns its log.
func startAndStop(t *testing.T, dir string, flags ...string) (string, error) {
	t.Helper()
	src := setting.Source{Flags: map[string]string{"wab.dir": dir, "admin.listen": "", "wab.segment_bytes": "1MiB"}}
	for i := 0; i < len(flags); i += 2 {
		src.Flags[flags[i]] = flags[i+1]
	}
	cfg, err := config.Load(src)
	if err != nil {
		t.Fatal(err)
	}
	var log strings.Builder
	d, err := New(Options{Config: cfg, Log: slog.New(slog.NewTextHandler(&log, nil)), Level: new(slog.LevelVar)})
	if err == nil {
		ctx, stop := context.WithCancel(t.Context())
		stop()
		err = d.Run(ctx)
	}
	return log.String(), err
}

func chmod(t *testing.T, path string, mode fs.FileMode) {
	t.Helper()
	if err := os.Chmod(path, mode); err != nil {
		t.Fatal(err)
	}
}

func TestOwnDataDirectoryIsTightened(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "d")
	if log, err := startAndStop(t, dir); err != nil || strings.Contains(log, "mode_was") {
		t.Fatalf("a new directory: %v\n%s", err, log)
	}
	modes := map[string][2]fs.FileMode{
		".": {0o777, 0o755}, "deadletter": {0o772, 0o750}, "delivered.jsonl": {0o666, 0o644},
	}
	for name, mode := range modes {
		chmod(t, filepath.Join(dir, name), mode[0])
	}
	log, err := startAndStop(t, dir)
	if err != nil {
		t.Fatal(err)
	}
	for name, mode := range modes {
		path := filepath.Join(dir, name)
		if info, err := os.Stat(path); err != nil || info.Mode().Perm() != mode[1] {
			t.Errorf("%s: %v, %v, want mode %#o", name, info.Mode(), err, mode[1])
		}
		if !strings.Contains(log, "setting=wab.dir path="+path+" ") {
			t.Errorf("the change of %s is not in the log:\n%s", name, log)
		}
	}
}

// weir changes no path that is shared on purpose, or is outside its data directory.
func TestSharedPathsAreRefusedByTheirSetting(t *testing.T) {
	for key, mode := range map[string]fs.FileMode{
		"wab.dir": fs.ModeSticky | 0o777, "socket.path": 0o777, "admin.socket": 0o777, "sink.file.path": 0o777,
	} {
		shared := t.TempDir()
		chmod(t, shared, mode)
		value := filepath.Join(shared, "x")
		if key == "wab.dir" {
			value = shared
		}
		_, err := startAndStop(t, filepath.Join(t.TempDir(), "d"), key, value)
		if err == nil || !strings.Contains(err.Error(), key+": ") || !strings.Contains(err.Error(), "chmod go-w") {
			t.Errorf("%s: got %v, want an error with the setting and the command", key, err)
		}
		if info, err := os.Stat(shared); err != nil || info.Mode() != fs.ModeDir|mode {
			t.Errorf("%s: the directory was changed to %v, %v", key, info.Mode(), err)
		}
	}
}

// Only the keys and paths differ between the roles, so no daemon needs a peer.
func TestRestartAfterTheKubeletsChangeOfModes(t *testing.T) {
	edge := []string{"sink.type", "weida", "sink.weida.url", "weida://sha256:" + strings.Repeat("a", 64) + "@" +
		testaddr.Reserve(t) + "/records"}
	hub := []string{"source.weida.listen", "127.0.0.1:0", "source.weida.anybody", "true"}
	for name, flags := range map[string][]string{
		"default sink": nil, "edge": edge, "hub": hub,
		"a key in a subdirectory": append([]string{"sink.weida.identity_dir", "VOLUME/d/keys/edge"}, edge...),
		"beside the data directory": append([]string{
			"source.weida.identity_dir", "VOLUME/key", "socket.path", "VOLUME/run/s", "sink.file.path", "VOLUME/out/f",
			"source.http.listen", "VOLUME/http/s", "source.http.format", "lines",
		}, hub...),
	} {
		volume := t.TempDir()
		if err := os.Mkdir(filepath.Join(volume, "out"), 0o700); err != nil {
			t.Fatal(err)
		}
		flags = slices.Clone(flags)
		for i := range flags {
			flags[i] = strings.Replace(flags[i], "VOLUME", volume, 1)
		}
		for start := range 2 {
			if log, err := startAndStop(t, filepath.Join(volume, "d"), flags...); err != nil {
				t.Errorf("%s, start %d: %v\n%s", name, start+1, err, log)
			}
			launchtest.ApplyFSGroup(t, volume, -1)
		}
	}
}

func TestSocketDirectoryIsCreatedForOtherUsers(t *testing.T) {
	volume := t.TempDir()
	chmod(t, volume, 0o777) // like an emptyDir
	defer syscall.Umask(syscall.Umask(0o077))
	_, err := startAndStop(t, filepath.Join(volume, "d"), "socket.path", filepath.Join(volume, "a/b/s"))
	if err != nil {
		t.Fatal(err)
	}
	for _, dir := range []string{"a", "a/b"} {
		if info, err := os.Stat(filepath.Join(volume, dir)); err != nil || info.Mode().Perm() != 0o755 {
			t.Errorf("%s: %v, %v", dir, info, err)
		}
	}
	log, err := startAndStop(t, filepath.Join(volume, "d"), "socket.mode", "0666")
	if err != nil || !strings.Contains(log, "set socket.path to a path outside it\" directory="+volume+"/d") {
		t.Errorf("a shared socket in the private data directory: %v\n%s", err, log)
	}
}
