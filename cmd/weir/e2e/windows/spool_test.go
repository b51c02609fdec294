//go:build wine && linux

package windows

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/internal/test/disktest"
	"github.com/weir-agent/weir/internal/test/launchtest"
)

func TestAckedRecordsSurvive25Kills(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "Jürgen's data")
	e := newEndpoint(t)
	var all []string
	for run := range 25 {
		e.down.Store(run%3 == 1)
		p := launchtest.Start(t, app(t, "push", inWine(dir), e.url, fmt.Sprint(run)))
		awaitAcks(p, 1+run*37%200)
		p.Kill()
		all = append(all, acked(p)...)
	}
	e.drain(dir)
	e.want(all, 1)
	wantPrivate(t, dir)
}

func TestASecondProcessIsLockedOut(t *testing.T) {
	dir := inWine(t.TempDir())
	e := newEndpoint(t)
	awaitAcks(launchtest.Start(t, app(t, "push", dir, e.url, "first")), 1)
	second := launchtest.Start(t, app(t, "drain", dir, e.url))
	if second.AwaitExit() == 0 || !strings.Contains(second.Log.String(), "locked by another process") {
		t.Errorf("the second process printed:\n%s", second.Log)
	}
}

// wantPrivate reads the modes in which Wine stores an access control list.
func wantPrivate(t *testing.T, dir string) {
	t.Helper()
	must(t, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err == nil && info.Mode()&0o007 != 0 && (info.IsDir() || info.Size() > 0) {
			t.Errorf("%s has mode %v", path, info.Mode())
		}
		return err
	}))
}

// copyOf returns a copy that everybody can read, as one from an archive may be.
func copyOf(t *testing.T, dir string) string {
	t.Helper()
	moved := filepath.Join(t.TempDir(), "data")
	must(t, os.CopyFS(moved, os.DirFS(dir)))
	return moved
}

// Each system delivers its own copy, so that the endpoint can compare the ids.
func TestADirectoryMovesBetweenSystems(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	e := newEndpoint(t)
	e.down.Store(true)
	p := launchtest.Start(t, app(t, "push", inWine(dir), e.url, "windows"))
	awaitAcks(p, 150)
	p.Kill()
	all := acked(p)

	onLinux := copyOf(t, dir)
	daemon := e.daemon(onLinux, "")
	for n := range 20 {
		all = append(all, fmt.Sprint("linux-", n))
		weirtest.PushText(t, onLinux, all[len(all)-1])
	}
	daemon.Stop()
	onWindows := copyOf(t, onLinux)

	e.down.Store(false)
	e.drain(onWindows)
	e.want(all, 1)
	wantPrivate(t, onWindows)
	e.daemon(onLinux, "")
	weirtest.AwaitEmpty(t, onLinux)
	e.want(all, 2)
	e.drain(dir)
	e.want(acked(p), 3)
}

func TestAFullDiskIsErrFullAndLosesNothing(t *testing.T) {
	if err := disktest.Available(); err != nil {
		launchtest.Missing(t, err)
	}
	mount := t.TempDir()
	disk, err := disktest.Mount(t.TempDir(), mount, disktest.Options{})
	must(t, err)
	// Wine's server closes the files of a process after that has ended.
	t.Cleanup(func() { launchtest.Until(t, "the unmount", func() bool { return disk.Close() == nil }) })
	dir := filepath.Join(mount, "data")
	e := newEndpoint(t)
	e.down.Store(true)
	p := launchtest.Start(t, app(t, "push", inWine(dir), e.url, "full"))
	awaitAcks(p, 10)
	full := disk.Add(disktest.Fault{Ops: disktest.Write, Err: syscall.ENOSPC})
	wantSuccess(t, p)
	full.End()
	e.down.Store(false)
	e.drain(dir)
	e.want(acked(p), 1)
}
