// Package secrettest rotates files as Kubernetes does, and lists the settings that name such files.
package secrettest

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/setting"
)

// Mount makes files the contents of dir. Each is a link through the link ..data, which is replaced in one
// step. A file of an earlier call that is left out becomes unreadable.
func Mount(t testing.TB, dir string, files map[string]string) {
	t.Helper()
	version := t.TempDir()
	var errs []error
	for name, text := range files {
		errs = append(errs, os.WriteFile(filepath.Join(version, name), []byte(text), 0o600))
		err := os.Symlink(filepath.Join("..data", name), filepath.Join(dir, name))
		if !errors.Is(err, os.ErrExist) {
			errs = append(errs, err)
		}
	}
	link := filepath.Join(dir, "..data")
	errs = append(errs, os.Symlink(version, link+".new"), os.Rename(link+".new", link))
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// Declared returns the settings that name files with secrets or certificates.
func Declared(l *setting.Loader) (all []setting.Value) {
	for _, v := range l.Values() {
		if strings.HasSuffix(v.Key, "_file") || strings.HasSuffix(v.Key, "_files") {
			all = append(all, v)
		}
	}
	return all
}
