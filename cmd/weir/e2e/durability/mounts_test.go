//go:build faults && linux

package durability

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/internal/test/disktest"
	"github.com/weir-agent/weir/internal/test/launchtest"
)

// mountWith runs a command that mounts something at its last argument, which mountWith adds and returns.
func mountWith(t *testing.T, command ...string) string {
	t.Helper()
	if err := disktest.Available(); err != nil {
		launchtest.Missing(t, err)
	}
	at, err := os.MkdirTemp("", "mount") // t.TempDir can exceed the limit of a socket's path
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.Remove(at) })
	if out, err := exec.Command(command[0], append(command[1:], at)...).CombinedOutput(); err != nil {
		launchtest.Missing(t, fmt.Errorf("%v: %w\n%s", command, err, out))
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(at, syscall.MNT_DETACH); err != nil {
			t.Errorf("unmount %s: %v", at, err)
		}
	})
	return at
}

func mountExFAT(t *testing.T, options string) string {
	t.Helper()
	image := filepath.Join(t.TempDir(), "image")
	if err := errors.Join(os.WriteFile(image, nil, 0o600), os.Truncate(image, 256<<20)); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("mkfs.exfat", image).CombinedOutput(); err != nil {
		launchtest.Missing(t, fmt.Errorf("mkfs.exfat: %w\n%s", err, out))
	}
	return mountWith(t, "mount", "-t", "exfat-fuse", "-o", options, image)
}

// unusualMounts lack a non-replacing rename, links, or a disk.
var unusualMounts = []struct {
	name   string
	mount  func(*testing.T) string
	naming string // in the log output and the status
}{
	{"bindfs", func(t *testing.T) string { return mountWith(t, "bindfs", t.TempDir()) }, "FUSE"},
	{"mergerfs", func(t *testing.T) string {
		return mountWith(t, "mergerfs", "-o", "minfreespace=1M", t.TempDir()+":"+t.TempDir())
	}, "FUSE (fuse.mergerfs)"},
	{"exFAT", func(t *testing.T) string { return mountExFAT(t, "loop,umask=077") }, "FUSE (fuseblk)"},
	{"tmpfs", func(t *testing.T) string { return mountWith(t, "mount", "-t", "tmpfs", "tmpfs") }, "tmpfs"},
}

// newRigOn returns a rig whose data directory is on a mount.
func newRigOn(t *testing.T, mount, dir string, env ...string) *rig {
	r := newRig(t, filepath.Join(mount, dir), env...)
	r.Program = weirtest.Binary(t)
	return r
}

func TestUnusualMountsStoreEachRecordOnce(t *testing.T) {
	for _, m := range unusualMounts {
		t.Run(m.name, func(t *testing.T) {
			t.Parallel()
			at := m.mount(t)
			output := filepath.Join(at, "out.jsonl")
			env := []string{"WEIR_SINK=file", "WEIR_SINK_FILE_PATH=" + output, "WEIR_SINK_FILE_ROTATE_BYTES=64KiB"}
			const perStart = 3000 // they fill more than one segment
			r, other := newRigOn(t, at, "data", env...), newRigOn(t, at, "other")
			r.Env = slices.DeleteFunc(r.Env, func(v string) bool { return strings.HasPrefix(v, "WEIR_SINK_URL=") })
			for _, signal := range []syscall.Signal{syscall.SIGKILL, syscall.SIGTERM} {
				r.Start()
				r.mustPush(perStart)
				r.drain()
				r.End(signal)
			}
			// The segments of another directory have the same numbers, so they pass through the quarantine.
			other.Start()
			other.mustPush(perStart)
			other.End(syscall.SIGTERM)
			foreign, _ := filepath.Glob(filepath.Join(other.dir, "shard_00", "seg_*")) // the pattern is valid
			for _, name := range foreign {
				content, err := os.ReadFile(name)
				if err != nil {
					t.Fatal(err)
				}
				weirtest.WriteFile(t, filepath.Join(r.dir, "shard_00", filepath.Base(name)), string(content))
			}
			r.Start()
			if out, err := r.Command("drain", "wait", "--strict").CombinedOutput(); err != nil {
				t.Fatalf("drain wait: %v\n%s\n%s", err, out, r.Log)
			}
			r.End(syscall.SIGTERM)
			if lines, ids := countLines(t, output); lines != 3*perStart || ids != lines {
				t.Errorf("%d lines with %d ids, want %d\n%s", lines, ids, 3*perStart, r.Log)
			}
		})
	}
}

// countLines counts the lines and the different ids in the file sink's output and its rotations.
func countLines(t *testing.T, output string) (lines, ids int) {
	t.Helper()
	rotations, _ := filepath.Glob(output + ".[0-9]*") // the pattern is valid
	seen := map[string]bool{}
	for _, name := range append(rotations, output) {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(string(text)) {
			var record struct{ ID string }
			if err := json.Unmarshal([]byte(line), &record); err != nil {
				t.Fatal(err)
			}
			seen[record.ID] = true
			lines++
		}
	}
	return lines, len(seen)
}

func TestUnusualMountsAreNamedAndFailNoCheck(t *testing.T) {
	for _, m := range unusualMounts {
		t.Run(m.name, func(t *testing.T) {
			t.Parallel()
			r := newRigOn(t, m.mount(t), "data")
			r.Start()
			run := func(args ...string) string {
				out, err := r.Command(args...).CombinedOutput()
				if err != nil {
					t.Fatalf("%v: %v\n%s", args, err, out)
				}
				return string(out)
			}
			run("config", "check", "--strict")
			var st admin.Status
			if err := json.Unmarshal([]byte(run("status", "--json")), &st); err != nil {
				t.Fatal(err)
			}
			if st.Level != admin.Good || !st.Ready || len(st.Warnings) > 0 || st.FileSystem.Caveat == "" {
				t.Errorf("level %s, ready %t, warnings %q, file system %+v", st.Level, st.Ready, st.Warnings,
					st.FileSystem)
			}
			status := run("status")
			r.End(syscall.SIGTERM)
			for _, text := range []string{status, r.Log.String()} {
				if !strings.Contains(text, m.naming) || !strings.Contains(text, ", where acked records") {
					t.Errorf("this does not say what an ack is worth on %s:\n%s", m.naming, text)
				}
			}
		})
	}
}

// mountFailing mounts a directory on which an operation always fails.
func mountFailing(t *testing.T, fault disktest.Fault) string {
	if err := disktest.Available(); err != nil {
		launchtest.Missing(t, err)
	}
	at := t.TempDir()
	disk, err := disktest.Mount(t.TempDir(), at, disktest.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := disk.Close(); err != nil {
			t.Error(err)
		}
	})
	disk.Add(fault)
	return at
}

func TestAMountThatIgnoresTheModeOfASocketIsAWarning(t *testing.T) {
	r := newRigOn(t, mountWith(t, "bindfs", "--chmod-ignore", t.TempDir()), "data")
	r.Env = append(r.Env, "WEIR_SOCKET="+r.dir+"/weir.sock", "WEIR_SOCKET_MODE=0666")
	r.Start()
	r.AwaitText(r.Log, func(text string) bool { return strings.Contains(text, "has mode 0600 after a change to 0666") })
}

// TestUnusualMountsStoreEachRecordOnce follows the remedies for exFAT: a umask, and sockets elsewhere.
func TestARefusedMountGetsARemedyThatCanWork(t *testing.T) {
	for _, tc := range []struct {
		name         string
		mount        func(*testing.T) string
		socketsThere bool
		says, never  []string
	}{
		{
			name:  "fixed modes",
			mount: func(t *testing.T) string { return mountExFAT(t, "loop") },
			says:  []string{"had no effect", "it is on FUSE (fuseblk): mount it with uid=0,umask=077"},
			never: []string{"permission was removed", "run: chmod", "subdirectory"},
		},
		{
			name:         "no sockets",
			mount:        func(t *testing.T) string { return mountExFAT(t, "loop,umask=077") },
			socketsThere: true,
			says:         []string{"is on FUSE (fuseblk)", "such as one in /run", "socket.path and admin.socket"},
			never:        []string{"is not a socket", "must be able to write"},
		},
		{
			name:         "a fixed mode of sockets",
			mount:        func(t *testing.T) string { return mountWith(t, "bindfs", "-p", "0700", t.TempDir()) },
			socketsThere: true,
			says:         []string{"is on FUSE", "such as one in /run", "socket.path and admin.socket"},
			never:        []string{"umask"},
		},
		{
			name: "no locks",
			mount: func(t *testing.T) string {
				return mountFailing(t, disktest.Fault{Ops: disktest.Lock, Err: syscall.ENOLCK})
			},
			says: []string{"is on FUSE (fuse.disktest), which does not provide the lock", "on a local file system"},
		},
		{
			name: "no directory syncs",
			mount: func(t *testing.T) string {
				return mountFailing(t, disktest.Fault{Ops: disktest.SyncDir, Err: syscall.EINVAL})
			},
			says: []string{"is on FUSE (fuse.disktest), which cannot sync a directory", "on a local file system"},
		},
	} {
		t.Run(tc.name, func(t *testing.T) {
			r := newRigOn(t, tc.mount(t), "data")
			if tc.socketsThere {
				r.Env = append(r.Env, "WEIR_SOCKET="+r.dir+"/weir.sock", "WEIR_ADMIN_SOCKET="+r.dir+"/admin.sock")
			}
			for range 2 { // what the first start leaves must not change the advice
				if err := r.TryStart(); err == nil {
					t.Fatalf("weir has started\n%s", r.Log)
				}
				t.Log(r.Log)
				for _, text := range tc.says {
					if !strings.Contains(r.Log.String(), text) {
						t.Errorf("weir does not say %q", text)
					}
				}
				for _, text := range tc.never {
					if strings.Contains(r.Log.String(), text) {
						t.Errorf("weir says %q", text)
					}
				}
			}
		})
	}
}
