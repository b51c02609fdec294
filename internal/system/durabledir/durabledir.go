// Package durabledir creates and syncs directories so that their entries survive a power cut.
package durabledir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// Mkdir creates dir with mode 0700 unless it exists. It syncs the parent in either case, because an
// earlier process may have died between the two steps.
func Mkdir(dir string) error {
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return Sync(filepath.Dir(filepath.Clean(dir)))
}

// MkdirAll is like Mkdir, but also creates missing parents.
func MkdirAll(dir string) error {
	err := Mkdir(dir)
	if parent := filepath.Dir(filepath.Clean(dir)); errors.Is(err, fs.ErrNotExist) && parent != dir {
		if err = MkdirAll(parent); err == nil {
			err = Mkdir(dir)
		}
	}
	return err
}

// Sync makes the entries of dir durable. It does nothing if the system cannot sync directories, or
// if dir is not readable, as when an administrator created our data directory in a private one.
func Sync(dir string) error {
	f, err := OpenForSync(dir)
	if errors.Is(err, fs.ErrPermission) || cannotSync(err) {
		return nil
	}
	if err != nil {
		return err
	}
	return errors.Join(Flush(f), f.Close())
}

// Flush syncs a directory from OpenForSync. It does nothing if the system cannot sync that directory.
func Flush(dir *os.File) error {
	if err := dir.Sync(); !cannotSync(err) {
		return err
	}
	return nil
}
