package daemon

import (
	"context"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/internal/setting"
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
