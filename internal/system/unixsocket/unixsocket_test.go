//go:build linux || darwin || freebsd

package unixsocket

import (
	"bytes"
	"errors"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// Environment and user id for running this test binary as a child process.
const (
	roleVar   = "UNIXSOCKET_TEST_ROLE"
	rolePath  = "UNIXSOCKET_TEST_PATH"
	nobodyUID = 65534
)

// TestRole is not a real test. It is the entry point of the child processes.
func TestRole(t *testing.T) {
	path := os.Getenv(rolePath)
	switch os.Getenv(roleVar) {
	case "":
		t.Skip("runs in a child process only")
	case "own":
		// Listen, report the result, and keep the socket until stdin is closed.
		s, err := Listen(path)
		if err != nil {
			os.Stdout.WriteString("refused: " + err.Error() + "\n")
			return
		}
		os.Stdout.WriteString("owner\n")
		new(bytes.Buffer).ReadFrom(os.Stdin)
		s.Close()
	case "connect":
		nc, err := net.Dial("unix", path)
		if err != nil {
			os.Stdout.WriteString("refused\n")
			return
		}
		os.Stdout.WriteString("connected\n")
		nc.Close()
	case "knock":
		// Keep connecting until stdin is closed, then report how many attempts succeeded.
		over := make(chan struct{})
		go func() {
			new(bytes.Buffer).ReadFrom(os.Stdin)
			close(over)
		}()
		tries, opened := 0, 0
		os.Stdout.WriteString("ready\n")
		for {
			select {
			case <-over:
				os.Stdout.WriteString(strconv.Itoa(opened) + " of " + strconv.Itoa(tries) + "\n")
				return
			default:
			}
			tries++
			if nc, err := net.Dial("unix", path); err == nil {
				opened++
				nc.Close()
			}
		}
	}
}

// child is a child process running this test binary.
type child struct {
	cmd   *exec.Cmd
	stdin interface{ Close() error }
	out   *lines
}

// lines forwards a process's output line by line.
type lines struct {
	mu   sync.Mutex
	part []byte
	ch   chan string
}

func (l *lines) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.part = append(l.part, p...)
	for {
		line, rest, ok := bytes.Cut(l.part, []byte("\n"))
		if !ok {
			return len(p), nil
		}
		l.ch <- string(line)
		l.part = rest
	}
}

func startChild(t *testing.T, role, path string, attr *syscall.SysProcAttr) *child {
	t.Helper()
	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	if attr != nil { // another user cannot reach the original
		program, err := os.ReadFile(exe)
		must(t, err)
		exe = filepath.Join(openToAll(t), "child")
		must(t, os.WriteFile(exe, program, 0o700))
		must(t, os.Chmod(exe, 0o755))
	}
	cmd := exec.CommandContext(t.Context(), exe, "-test.run=^TestRole$", "-test.count=1")
	cmd.Env = append(os.Environ(), roleVar+"="+role, rolePath+"="+path)
	cmd.Dir = "/"
	cmd.SysProcAttr = attr
	c := &child{cmd: cmd, out: &lines{ch: make(chan string, 100)}}
	cmd.Stdout = c.out
	cmd.Stderr = os.Stderr
	if c.stdin, err = cmd.StdinPipe(); err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	return c
}

// end closes the child's stdin and waits for it to exit.
func (c *child) end(t *testing.T) {
	t.Helper()
	c.stdin.Close()
	if err := c.cmd.Wait(); err != nil {
		t.Errorf("child: %v", err)
	}
}

func mode(t *testing.T, path string) os.FileMode {
	t.Helper()
	info, err := os.Lstat(path)
	if err != nil {
		t.Fatal(err)
	}
	return info.Mode()
}

// The socket file is created with its final mode regardless of the umask, and refuses connections
// until the socket listens.
func TestSocketIsCreatedPrivate(t *testing.T) {
	old := unix.Umask(0)
	defer unix.Umask(old)
	path := filepath.Join(t.TempDir(), "s")
	fd, err := newSocket()
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(fd)
	s := &Socket{path: path}
	if err := s.bind(fd); err != nil {
		t.Fatal(err)
	}
	if got := mode(t, path); got != os.ModeSocket|socketMode {
		t.Errorf("after bind the mode is %v", got)
	}
	if nc, err := net.Dial("unix", path); !errors.Is(err, unix.ECONNREFUSED) {
		t.Errorf("connect before listen: %v", err)
		if err == nil {
			nc.Close()
		}
	}
}

// If the socket file is created with a different mode, bind fails and removes it.
func TestBindRejectsRestrictiveUmask(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("the umask does not apply on this platform")
	}
	path := filepath.Join(t.TempDir(), "s")
	fd, err := newSocket()
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(fd)
	old := unix.Umask(0o277)
	defer unix.Umask(old)
	if err := (&Socket{path: path}).bind(fd); err == nil || !strings.Contains(err.Error(), "0400 instead of 0600") {
		t.Errorf("got %v", err)
	}
	if _, err := os.Lstat(path); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the socket file still exists: %v", err)
	}
}

// Another user keeps trying to connect while the socket is repeatedly created and removed under
// umask 0.
func TestNoOtherUserConnectsAtAnyInstant(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root to be another user")
	}
	dir := openToAll(t)
	path := filepath.Join(dir, "s")
	old := unix.Umask(0)
	defer unix.Umask(old)
	c := startChild(t, "knock", path, &syscall.SysProcAttr{Credential: &syscall.Credential{
		Uid: nobodyUID,
		Gid: nobodyUID,
	}})
	if got := <-c.out.ch; got != "ready" {
		t.Fatalf("child says %q", got)
	}
	for range 300 {
		s, err := Listen(path)
		if err != nil {
			t.Fatal(err)
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	}
	c.stdin.Close()
	for got := range c.out.ch {
		opened, tries, ok := strings.Cut(got, " of ")
		if !ok {
			continue
		}
		if n, err := strconv.Atoi(tries); opened != "0" || err != nil || n == 0 {
			t.Errorf("another user connected: %s", got)
		}
		break
	}
	if err := c.cmd.Wait(); err != nil {
		t.Error(err)
	}
}

// Members of the group can connect, and other users cannot.
func TestSharedSocket(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root to be another user")
	}
	path := filepath.Join(openToAll(t), "s")
	s, err := Listen(path)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	if err := s.Share(ModeGroup, "4711"); err != nil {
		t.Fatal(err)
	}
	for gid, want := range map[uint32]string{4711: "connected", nobodyUID: "refused"} {
		c := startChild(t, "connect", path, &syscall.SysProcAttr{Credential: &syscall.Credential{
			Uid: nobodyUID,
			Gid: gid,
		}})
		if got := <-c.out.ch; got != want {
			t.Errorf("group %d: %s, want %s", gid, got, want)
		}
		c.end(t)
	}
	if err := s.Share(ModeEverybody, ""); err != nil || mode(t, path).Perm() != 0o666 {
		t.Errorf("mode %v, %v", mode(t, path), err)
	}
	for group, mode := range map[string]string{"no-such-group": ModeGroup, "": "0644", "0": ""} {
		if err := s.Share(mode, group); err == nil {
			t.Errorf("group %q, mode %q: no error", group, mode)
		}
	}
}

// openToAll returns a directory that every user can reach and list. It is in /tmp, because other users may have no
// access to TMPDIR, and a test must not change a directory that it has not created.
func openToAll(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("/tmp", "unixsocket")
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	must(t, os.Chmod(dir, 0o755))
	return dir
}

func TestListenOverExistingFiles(t *testing.T) {
	tests := []struct {
		name  string
		put   func(t *testing.T, path string)
		want  string // part of the error; "" for success
		inUse bool
		keeps bool // the file at path survives the failure
	}{
		{"nothing", func(*testing.T, string) {}, "", false, false},
		{"stale socket", stale, "", false, false},
		{"live socket of a stranger without a lock", live, "another process is listening", true, true},
		{"file", func(t *testing.T, path string) { write(t, path, "precious") }, "not a socket", false, true},
		{"folder", func(t *testing.T, path string) { must(t, os.Mkdir(path, 0o700)) }, "not a socket", false, true},
		{
			"link to nowhere", func(t *testing.T, path string) { must(t, os.Symlink(path+".away", path)) },
			"not a socket", false, true,
		},
		{"link to a stale socket", func(t *testing.T, path string) {
			stale(t, path+".real")
			must(t, os.Symlink(path+".real", path))
		}, "not a socket", false, true},
		{"lock is a link", func(t *testing.T, path string) {
			write(t, path+".real", "precious")
			must(t, os.Symlink(path+".real", path+lockSuffix))
		}, "open the lock", false, false},
		{
			"lock is a directory", func(t *testing.T, path string) { must(t, os.Mkdir(path+lockSuffix, 0o700)) },
			"open the lock", false, false,
		},
		{
			"lock is a pipe", func(t *testing.T, path string) { must(t, unix.Mkfifo(path+lockSuffix, 0o600)) },
			"not a regular file", false, false,
		},
		{"lock left behind", func(t *testing.T, path string) { write(t, path+lockSuffix, "") }, "", false, false},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "s")
			tt.put(t, path)
			s, err := Listen(path)
			if tt.want == "" {
				must(t, err)
				if got := mode(t, path); got != os.ModeSocket|socketMode {
					t.Errorf("mode %v", got)
				}
				must(t, s.Close())
				if _, err := os.Lstat(path); !os.IsNotExist(err) {
					t.Errorf("after close: %v, want no file", err)
				}
				return
			}
			if err == nil || !strings.Contains(err.Error(), tt.want) || errors.Is(err, ErrInUse) != tt.inUse {
				t.Fatalf("err = %v, want %q", err, tt.want)
			}
			if tt.keeps {
				mode(t, path)
			}
		})
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func write(t *testing.T, path, s string) {
	t.Helper()
	must(t, os.WriteFile(path, []byte(s), 0o600))
}

// stale leaves a socket file without a listener.
func stale(t *testing.T, path string) {
	t.Helper()
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
	must(t, err)
	l.SetUnlinkOnClose(false)
	must(t, l.Close())
}

func live(t *testing.T, path string) {
	t.Helper()
	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
	must(t, err)
	t.Cleanup(func() { l.Close() })
}

func TestSocketOfAnotherUserIsLeftAlone(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root to give a socket away")
	}
	path := filepath.Join(t.TempDir(), "s")
	stale(t, path)
	must(t, os.Chown(path, nobodyUID, nobodyUID))
	if _, err := Listen(path); err == nil || !strings.Contains(err.Error(), "belongs to user id 65534") {
		t.Errorf("err = %v", err)
	}
	mode(t, path)
}

// When twenty processes start concurrently over a stale socket, exactly one becomes the owner.
func TestConcurrentListenHasOneWinner(t *testing.T) {
	path := filepath.Join(t.TempDir(), "s")
	stale(t, path)
	const n = 20
	children := make([]*child, n)
	for i := range children {
		children[i] = startChild(t, "own", path, nil)
	}
	owners := 0
	for _, c := range children {
		switch got := <-c.out.ch; {
		case got == "owner":
			owners++
		case !strings.Contains(got, ErrInUse.Error()):
			t.Errorf("a child reported %q", got)
		}
	}
	nc, err := net.Dial("unix", path)
	if owners != 1 || err != nil {
		t.Errorf("%d owners, connecting gives %v", owners, err)
	}
	if err == nil {
		nc.Close()
	}
	for _, c := range children {
		c.end(t)
	}
	s, err := Listen(path)
	must(t, err)
	must(t, s.Close())
}

// The lock determines the owner. Listen must fail while another process holds it, even if the
// socket file is stale or missing.
func TestLockDeterminesTheOwner(t *testing.T) {
	path := filepath.Join(t.TempDir(), "s")
	s, err := Listen(path)
	must(t, err)
	must(t, os.Remove(path))
	if _, err := Listen(path); !errors.Is(err, ErrInUse) {
		t.Errorf("without a socket at the path: %v, want ErrInUse", err)
	}
	stale(t, path)
	if _, err := Listen(path); !errors.Is(err, ErrInUse) {
		t.Errorf("with a stale one: %v, want ErrInUse", err)
	}
	must(t, s.Close())
	s, err = Listen(path)
	must(t, err)
	must(t, s.Close())
}

// Close leaves alone a socket that has replaced ours.
func TestCloseRemovesOnlyItsOwnSocket(t *testing.T) {
	path := filepath.Join(t.TempDir(), "s")
	s, err := Listen(path)
	must(t, err)
	must(t, os.Rename(path, path+".old"))
	stale(t, path)
	must(t, s.Close())
	mode(t, path)
}

func TestLongestPathWorks(t *testing.T) {
	dir := t.TempDir()
	room := MaxPathBytes - len(dir) - 1
	if room < 1 {
		t.Skip("the temporary directory has a long name")
	}
	s, err := Listen(filepath.Join(dir, strings.Repeat("x", room)))
	must(t, err)
	must(t, s.Close())
}

func TestMissingFolder(t *testing.T) {
	if _, err := Listen(filepath.Join(t.TempDir(), "no", "s")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("err = %v", err)
	}
}

func TestPeer(t *testing.T) {
	path := filepath.Join(t.TempDir(), "s")
	s, err := Listen(path)
	must(t, err)
	defer s.Close()
	nc, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: path, Net: "unix"})
	must(t, err)
	defer nc.Close()
	got, err := Peer(nc)
	must(t, err)
	if got.UID != uint32(os.Geteuid()) || got.GID != uint32(os.Getegid()) {
		t.Errorf("got %+v", got)
	}
	must(t, nc.Close())
	if _, err := Peer(nc); err == nil {
		t.Error("a closed socket has credentials")
	}
}
