package filesource

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// dropCapabilities makes file permissions apply to the calling goroutine, even as root.
func dropCapabilities(t *testing.T) {
	runtime.LockOSThread() // never unlocked, so the thread exits with the goroutine
	var none [2]unix.CapUserData
	if err := unix.Capset(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &none[0]); err != nil {
		t.Fatal(err)
	}
}

// An unreadable directory is reported. Once it is readable again, no line is skipped or duplicated,
// even in files that were rotated in the meantime.
func TestUnreadableDirectory(t *testing.T) {
	for name, tc := range map[string]struct {
		pattern, dir string
		mode         fs.FileMode
	}{
		"not listable":              {"a/b/*.log", "a/b", 0o100},
		"not listable, no wildcard": {"a/b/app.log", "a/b", 0o100},
		"not searchable":            {"a/b/*.log", "a/b", 0o400},
		"parent not listable":       {"a/*/app.log", "a", 0o100},
		"parent not searchable":     {"a/b/app.log", "a", 0o400},
	} {
		t.Run(name, func(t *testing.T) {
			dropCapabilities(t)
			var failed error
			r := newRig(t, Options{
				Paths: []string{tc.pattern, "missing/*.log"}, maxOpen: -1,
				Observer: Observer{Failed: func(err error) { failed = err }},
			})
			r.must(os.MkdirAll(filepath.Join(r.dir, "a/b"), 0o700))
			r.write("a/not-a-directory", "")
			s, err := New(r.set, r.recorder)
			r.must(err)
			now := time.Now()
			pollWith := func(mode fs.FileMode, after time.Duration, want error) {
				t.Helper()
				r.must(os.Chmod(filepath.Join(r.dir, tc.dir), mode))
				failed, now = nil, now.Add(after)
				poll(s, now)
				r.must(os.Chmod(filepath.Join(r.dir, tc.dir), 0o700))
				if counted := s.Stats().Unreadable > 0; !errors.Is(failed, want) || counted != (want != nil) {
					t.Errorf("with mode %v: reported %v, want %v; counted is %v", mode, failed, want, counted)
				}
			}
			r.write("a/b/app.log", "1\n")
			pollWith(tc.mode, 0, fs.ErrPermission)
			pollWith(0o700, 0, nil)
			r.write("a/b/app.log", "2\n")
			r.rotate("a/b/app.log", false)
			pollWith(tc.mode, time.Hour, fs.ErrPermission)
			pollWith(tc.mode, time.Hour, fs.ErrPermission)
			pollWith(0o700, 0, nil)
			if got, want := r.recorder.order, []string{"1", "2"}; !slices.Equal(got, want) {
				t.Errorf("stored %q, want %q", got, want)
			}
		})
	}
}

func TestAnUnreadableRotationDoesNotStopAContainersLog(t *testing.T) {
	dropCapabilities(t)
	r := newRig(t, Options{Paths: []string{"0.log"}, Container: true})
	r.write("0.log", criLine("stdout", "F", "first"))
	s := r.open()
	poll(s, time.Now())
	s.stop()
	r.write("0.log.1.gz", "compressed by another user")
	r.must(os.Chmod(filepath.Join(r.dir, "0.log.1.gz"), 0))
	r.must(os.Remove(filepath.Join(r.dir, "0.log")))
	r.write("0.log", criLine("stdout", "F", "second"))
	if got := r.settle(r.open()); !slices.Equal(got, []string{"first", "second"}) {
		t.Errorf("got %q", got)
	}
}
