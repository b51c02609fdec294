package unixsocket

import (
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

// connectAs connects from a thread that has another user and one supplementary group.
func connectAs(t *testing.T, path string, group int) error {
	const user = 61000
	result := make(chan error)
	connect := func() error {
		// The thread enters the directory as root, because its parents may be closed.
		if err := unix.Unshare(unix.CLONE_FS); err != nil {
			return err
		}
		if err := unix.Chdir(filepath.Dir(path)); err != nil {
			return err
		}
		if err := unix.Setgroups([]int{group}); err != nil {
			return err
		}
		for _, call := range []uintptr{unix.SYS_SETRESGID, unix.SYS_SETRESUID} {
			if _, _, errno := unix.RawSyscall(call, user, user, user); errno != 0 {
				return errno
			}
		}
		fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM, 0)
		if err != nil {
			return err
		}
		t.Cleanup(func() { unix.Close(fd) })
		return unix.Connect(fd, &unix.SockaddrUnix{Name: filepath.Base(path)})
	}
	go func() {
		runtime.LockOSThread() // never unlocked, so the thread exits with the goroutine
		result <- connect()
	}()
	return <-result
}

func TestAnEarlyConnectionNeedsTheAccessOfTheDaemon(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("another user needs root")
	}
	for _, c := range []struct {
		earlyMode, mode, group string
		want                   bool
	}{
		{ModeGroup, ModeGroup, "61001", true},
		{ModeGroup, ModeGroup, "61002", false},
		{ModeGroup, ModeOwner, "", false},
		{ModeGroup, ModeEverybody, "61002", true},
		{ModeEverybody, ModeGroup, "61001", true},
		{ModeEverybody, ModeGroup, "61002", false},
	} {
		check := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatalf("%+v: %v", c, err)
			}
		}
		path := filepath.Join(t.TempDir(), "d", "s")
		s, err := Serve(path)
		check(err)
		defer s.Close()
		check(ShareAt(path, c.earlyMode, "61001"))
		check(connectAs(t, path, 61001))
		check(s.Share(c.mode, c.group))
		nc, err := s.AcceptUnix()
		check(err)
		defer nc.Close()
		if got := s.Admits(nc); got != c.want {
			t.Errorf("%+v: admitted is %v", c, got)
		}
		check(ShareAt(path, ModeGroup, "61001"))
		if !s.Admits(nc) {
			t.Errorf("%+v: refused after an operator has given the socket to the peer's group", c)
		}
	}
}
