//go:build linux || darwin || freebsd

package listeners

import (
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/base/beat"
	"github.com/weir-agent/weir/internal/base/stages"
	"github.com/weir-agent/weir/internal/system/unixsocket"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// serve returns a listener that is shared with its group, and that accepts in the background.
func serve(t *testing.T) (l *Listener, path string, accepted <-chan error) {
	top, err := os.MkdirTemp("", "l") // a socket's path must be short
	must(t, err)
	t.Cleanup(func() { must(t, os.RemoveAll(top)) })
	path = filepath.Join(top, "d", "s")
	socket, err := unixsocket.Serve(path)
	must(t, err)
	must(t, socket.Share(unixsocket.ModeGroup, ""))
	l = New(socket)
	t.Cleanup(func() { must(t, l.Close()) })
	result := make(chan error, 1)
	go func() {
		conn, err := l.Accept()
		if err == nil {
			err = conn.Close()
		}
		result <- err
	}()
	return l, path, result
}

func listenAt(t *testing.T, path string) *net.UnixListener {
	must(t, os.Remove(path))
	other, err := net.ListenUnix("unix", &net.UnixAddr{Name: path})
	must(t, err)
	other.SetUnlinkOnClose(false)
	t.Cleanup(func() { other.Close() })
	return other
}

func TestASocketIsBoundAgainWithItsModeAndItsLock(t *testing.T) {
	for name, spoil := range map[string]func(t *testing.T, path string){
		"removed":       func(t *testing.T, path string) { must(t, os.Remove(path)) },
		"renamed":       func(t *testing.T, path string) { must(t, os.Rename(path, path+".old")) },
		"a dead socket": func(t *testing.T, path string) { must(t, listenAt(t, path).Close()) },
		"a new directory": func(t *testing.T, path string) {
			must(t, errors.Join(os.RemoveAll(filepath.Dir(path)), os.Mkdir(filepath.Dir(path), 0o700)))
		},
	} {
		t.Run(name, func(t *testing.T) {
			l, path, accepted := serve(t)
			spoil(t, path)
			if !l.Restore() || l.Restore() || l.Work().Waiting {
				t.Fatalf("the socket should be bound again once: %+v", l.Work())
			}
			conn, err := net.Dial("unix", path)
			must(t, err)
			defer conn.Close()
			must(t, <-accepted)
			info, err := os.Stat(path)
			must(t, err)
			if info.Mode().Perm() != 0o660 {
				t.Errorf("the mode is %v", info.Mode())
			}
			must(t, os.Remove(path))
			if _, err := unixsocket.Listen(path); !errors.Is(err, unixsocket.ErrInUse) {
				t.Errorf("a second owner got %v", err)
			}
			l.Restore()
			must(t, l.Close())
			if _, err := os.Lstat(path); l.Restore() || !errors.Is(err, fs.ErrNotExist) {
				t.Errorf("the file outlives the listener: %v", err)
			}
		})
	}
}

func TestWhatIsNotOursIsLeftAloneAndReported(t *testing.T) {
	for says, spoil := range map[string]func(t *testing.T, path string){
		"is not a socket": func(t *testing.T, path string) {
			must(t, errors.Join(os.Remove(path), os.WriteFile(path, nil, 0o600)))
		},
		"another process is listening": func(t *testing.T, path string) { listenAt(t, path) },
		"another process holds": func(t *testing.T, path string) {
			must(t, os.RemoveAll(filepath.Dir(path)))
			other, err := unixsocket.Serve(path)
			must(t, err)
			t.Cleanup(func() { must(t, other.Close()) })
		},
		"no such file": func(t *testing.T, path string) { must(t, os.RemoveAll(filepath.Dir(path))) },
	} {
		t.Run(says, func(t *testing.T) {
			l, path, _ := serve(t)
			spoil(t, path)
			before, _ := os.Lstat(path) // nil if there is none
			if l.Restore() || !l.Work().Waiting || !strings.Contains(l.Work().Subject, says) {
				t.Errorf("got %+v", l.Work())
			}
			must(t, l.Close())
			if after, _ := os.Lstat(path); (before != nil || after != nil) && !os.SameFile(before, after) {
				t.Errorf("%v has become %v", before, after)
			}
		})
	}
}

func TestASocketBehindALinkIsInPlace(t *testing.T) {
	l, path, _ := serve(t)
	must(t, errors.Join(os.Rename(path, path+".real"), os.Symlink(path+".real", path)))
	if l.Restore() || l.Work().Waiting {
		t.Errorf("got %+v", l.Work())
	}
}

// scripted is a listener whose nth accept has the given result.
type scripted struct {
	net.Listener
	calls  int
	result func(n int) error
}

func (s *scripted) Addr() net.Addr { return &net.TCPAddr{} }

func (s *scripted) Accept() (net.Conn, error) {
	s.calls++
	return nil, s.result(s.calls)
}

func TestOnlyAnAcceptThatKeepsFailingIsAStall(t *testing.T) {
	for name, c := range map[string]struct {
		results   []error // in a cycle, one a second
		calls     int     // after which the listener waits for a sender
		isStalled bool
	}{
		"idle":              {},
		"one failure":       {results: []error{syscall.EMFILE}, calls: 1},
		"some get through":  {results: []error{syscall.EMFILE, syscall.EMFILE, syscall.EMFILE, nil}, calls: 60},
		"no descriptors":    {results: []error{syscall.EMFILE}, calls: 60, isStalled: true},
		"descriptors again": {results: []error{syscall.EMFILE}, calls: 40},
	} {
		synctest.Test(t, func(t *testing.T) {
			l := New(&scripted{result: func(n int) error { return c.results[n%len(c.results)] }})
			var watch stages.Watch
			watch.Add(stages.ID{Kind: stages.Listener}, l.Work)
			for second := range 60 {
				if second < c.calls {
					_, _ = l.Accept() // the watch shows the result
				}
				time.Sleep(time.Second)
				if time.Duration(second)*time.Second%beat.Interval == 0 {
					watch.Look(time.Now())
				}
			}
			stalls := watch.Report(time.Now()).Stalls
			isStalled := len(stalls) > 0 && stalls[0].Lasts() && strings.Contains(stalls[0].Subject, "LimitNOFILE")
			if isStalled != c.isStalled {
				t.Errorf("%s: got %+v", name, stalls)
			}
		})
	}
}
