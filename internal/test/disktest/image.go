//go:build linux

package disktest

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"

	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab/vfs"
)

// Save writes the files of an image into an existing directory.
func Save(image *vfstest.Disk, to string) error {
	if err := save(image, ".", to); err != nil {
		return fmt.Errorf("disktest: save an image: %w", err)
	}
	return nil
}

func save(image *vfstest.Disk, name, to string) error {
	entries, err := image.ReadDir(name)
	if err != nil {
		return err
	}
	for _, e := range entries {
		from, at := path.Join(name, e.Name), filepath.Join(to, e.Name)
		if !e.Mode.IsDir() {
			err = saveFile(image, from, at, e.Size)
		} else if err = os.Mkdir(at, 0o700); err == nil {
			err = save(image, from, at)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func saveFile(image vfs.FS, name, at string, size int64) error {
	from, err := image.OpenRead(name)
	if err != nil {
		return err
	}
	to, err := os.OpenFile(at, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return errors.Join(err, from.Close())
	}
	_, err = io.Copy(to, io.NewSectionReader(from, 0, size))
	return errors.Join(err, from.Close(), to.Close())
}
