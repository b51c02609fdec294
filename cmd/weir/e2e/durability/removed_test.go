//go:build linux

package durability

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	weir "github.com/weir-agent/weir/clients/go"
	"github.com/weir-agent/weir/internal/test/launch"
)

// removals lists what a temp file cleaner or a careless operator might delete while the daemon
// runs.
var removals = []struct {
	name string
	what []string // patterns relative to the data directory; "." is the directory itself
}{
	{"the data directory", []string{"."}},
	{"all that is in it", []string{"*"}},
	{"all files", []string{"*", "*/*"}}, // the directories stay
	{"the shard", []string{"shard_00"}},
	{"the newest segments", []string{"shard_00/seg_*.wab"}},
	{"the cursor", []string{"shard_00/cursor"}},
	{"the lock", []string{"LOCK"}},
}

// remove deletes everything that matches the patterns. With filesOnly, it keeps directories.
func remove(t *testing.T, dir string, patterns []string, filesOnly bool) {
	t.Helper()
	for _, pattern := range patterns {
		names, err := filepath.Glob(filepath.Join(dir, pattern))
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range names {
			info, err := os.Lstat(name)
			if errors.Is(err, os.ErrNotExist) || err == nil && filesOnly && info.IsDir() {
				continue
			}
			err = os.RemoveAll(name)
			for errors.Is(err, syscall.ENOTEMPTY) { // weir created a file there in the meantime
				err = os.RemoveAll(name)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
	}
}

// Whatever is deleted while the daemon runs, every record acked afterwards survives a kill. Without
// its data directory, the daemon reports that it is not ready.
func TestNoAckIntoAFileWithoutAName(t *testing.T) {
	for _, tc := range removals {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			r := newRig(t, filepath.Join(t.TempDir(), "data"))
			r.Start()
			r.mustPush(3000)
			remove(t, r.dir, tc.what, tc.name == "all files")
			r.sent = r.sent.Fork(nil) // records in the deleted files are not weir's loss
			r.faulty.Store(true)
			c := weir.New(weir.Options{Path: r.Socket})
			defer c.Close()
			for range 50 {
				_, _ = r.push(t.Context(), c, weir.Durable, 10) // it may refuse
			}
			st, err := r.Admin.Status(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			if st.Ready && tc.what[0] == "." {
				t.Error("weir says that it is ready, without a data directory")
			}
			if n, err := r.push(t.Context(), c, weir.Durable, 1); st.Ready && n == 0 {
				t.Errorf("weir says that it is ready, and refuses: %v", err)
			}
			r.End(syscall.SIGKILL)
			r.Start()
			r.drain()
			r.verify("files are removed under the running daemon")
		})
	}
}

// A second daemon neither starts in nor modifies a running daemon's directory, whatever was deleted
// there and whichever sockets it uses.
func TestSecondDaemonCannotUseLiveDataDir(t *testing.T) {
	for _, tc := range removals {
		if slices.Contains(tc.what, ".") {
			continue // a recreated directory is a different one
		}
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			first := newRig(t, filepath.Join(t.TempDir(), "data"))
			first.Start()
			first.mustPush(1000)
			remove(t, first.dir, tc.what, tc.name == "all files")
			first.sent = first.sent.Fork(nil)
			c := weir.New(weir.Options{Path: first.Socket})
			defer c.Close()
			if err := c.Health(t.Context()); err != nil { // connect before the socket is removed
				t.Fatal(err)
			}
			for _, env := range [][]string{
				nil, // its own sockets
				{"WEIR_SOCKET=" + first.Socket, "WEIR_ADMIN_SOCKET=" + string(first.Admin)},
			} {
				if env != nil {
					remove(t, first.SocketDir, []string{"*.sock"}, true)
				}
				second := newRig(t, first.dir)
				second.Env = append(second.Env, env...)
				if err := second.TryStart(); err == nil {
					t.Errorf("a second daemon runs on the directory, with sockets %q", env)
					second.End(syscall.SIGKILL)
				}
			}
			// Fill the first daemon's next segments, to show that the second one did not delete
			// them.
			first.faulty.Store(true)
			for range 24 {
				_, _ = first.push(t.Context(), c, weir.Durable, 500) // it may refuse
			}
			first.End(syscall.SIGKILL)
			first.Start()
			first.drain()
			first.verify("a second daemon on the directory of a running one")
		})
	}
}

// Segments with undelivered records are deleted. weir delivers the rest, and reports each missing
// segment and the exact number of lost records. The exception is a segment deleted together with
// its successor: a new process cannot know its record count.
func TestRemovedRecordsAreCounted(t *testing.T) {
	for _, removed := range [][]string{{"2"}, {"1", "2"}} {
		for _, restart := range []bool{false, true} {
			t.Run(fmt.Sprintf("segments %v, restart %v", removed, restart), func(t *testing.T) {
				t.Parallel()
				r := newRig(t, filepath.Join(t.TempDir(), "data"))
				r.Start()
				r.mustPush(20_000)
				r.AwaitStatus("sealed segments", func(launch.Status) bool {
					sealed, err := filepath.Glob(filepath.Join(r.dir, "shard_00", "seg_*.sealed"))
					return err == nil && len(sealed) > 2
				})
				for _, n := range removed {
					remove(t, r.dir, []string{"shard_00/seg_0000000" + n + "-*"}, true)
				}
				if restart {
					r.stop()
					r.Start()
				}
				st := r.drain()
				missing := int64(len(r.balance().Lost))
				if known := len(removed) == 1 || !restart; known && st.Quarantine.Lost != missing {
					t.Errorf("%d records are missing, %d are reported as lost\n%s", missing, st.Quarantine.Lost,
						r.Log)
				}
				// A running weir may still have a deleted file open, and then delivers its records.
				if restart && st.Quarantine.Damaged != int64(len(removed)) {
					t.Errorf("%d segments are missing, %d are reported\n%s", len(removed), st.Quarantine.Damaged,
						r.Log)
				}
				if err := r.checkCounters(); err != nil {
					t.Error(err)
				}
			})
		}
	}
}
