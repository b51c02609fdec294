//go:build linux || darwin || freebsd || windows

package vfs_test

import (
	"testing"

	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab/vfs"
)

func openDir(t *testing.T, dir string) *vfs.Dir {
	t.Helper()
	d, err := vfs.OpenDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := d.Close(); err != nil {
			t.Error(err)
		}
	})
	return d
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestDirSuite(t *testing.T) {
	vfstest.Suite(t, func(t *testing.T) vfs.FS { return openDir(t, t.TempDir()) })
}

func TestDirSuiteBelowInjector(t *testing.T) {
	vfstest.Suite(t, func(t *testing.T) vfs.FS { return vfstest.NewInjector(openDir(t, t.TempDir())) })
}
