package spool_test

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/windows"

	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/spool"
)

// hold opens a file as a virus scanner may. Others can do only what share allows.
func hold(t *testing.T, name string, share uint32) windows.Handle {
	t.Helper()
	h, err := windows.CreateFile(windows.StringToUTF16Ptr(name), windows.GENERIC_READ, share, nil, windows.OPEN_EXISTING,
		0, 0)
	must(t, err)
	return h
}

func makeUnreadable(t *testing.T, name string) (restore func()) {
	t.Helper()
	h := hold(t, name, 0)
	return func() { must(t, windows.CloseHandle(h)) }
}

func TestAHeldLockFileIsErrLocked(t *testing.T) {
	for _, name := range []string{".weir-lock", "LOCK"} {
		inBubble(t, func(t *testing.T, dir string) {
			q, _ := open(t, dir, new(receiver), spool.Options{})
			must(t, q.Close())
			release := makeUnreadable(t, filepath.Join(dir, name))
			if _, err := spool.Open(dir, sinks.Func(new(receiver).send), spool.Options{}); !errors.Is(err, spool.ErrLocked) {
				t.Errorf("with %s held: %v", name, err)
			}
			release()
			open(t, dir, new(receiver), spool.Options{})
		})
	}
}

func TestAMappedSegmentIsNoError(t *testing.T) {
	inBubble(t, func(t *testing.T, dir string) {
		all := numbered(10)
		q, out := open(t, dir, &receiver{answer: down}, spool.Options{})
		push(t, q, all...)
		time.Sleep(time.Second)
		const shareAll = windows.FILE_SHARE_READ | windows.FILE_SHARE_WRITE | windows.FILE_SHARE_DELETE
		file := hold(t, filesOf(t, dir, "shard_00/seg_*.wab")[0], shareAll)
		mapping, err := windows.CreateFileMapping(file, nil, windows.PAGE_READONLY, 0, 0, nil)
		must(t, err)
		must(t, q.Close())
		if strings.Contains(out.String(), "level=ERROR") {
			t.Errorf("the log output is %s", out)
		}
		must(t, errors.Join(windows.CloseHandle(mapping), windows.CloseHandle(file)))

		to := new(receiver)
		q, _ = open(t, dir, to, spool.Options{})
		wait(t, q)
		to.wantOnce(t, all)
	})
}
