//go:build faults && linux

package combined

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/weir-agent/weir/internal/test/disktest"
)

const volumeBytes = 96 << 20

// A disk is a small volume in memory. If the plan has disk faults, weir sees it through a mount that injects them.
type disk struct {
	volume string
	seenAt string
	faulty *disktest.Disk // or nil
	isFull bool
}

func mountDisk(dir string, withFaults bool) (*disk, error) {
	d := &disk{volume: filepath.Join(dir, "volume")}
	d.seenAt = d.volume
	if err := os.Mkdir(d.volume, 0o700); err != nil {
		return nil, err
	}
	if err := syscall.Mount("tmpfs", d.volume, "tmpfs", 0, fmt.Sprintf("size=%d,mode=700", volumeBytes)); err != nil {
		return nil, fmt.Errorf("mount a tmpfs at %s: %w", d.volume, err)
	}
	if !withFaults {
		return d, nil
	}
	d.seenAt = filepath.Join(dir, "faulty")
	err := os.Mkdir(d.seenAt, 0o700)
	if err == nil {
		d.faulty, err = disktest.Mount(d.volume, d.seenAt, disktest.Options{})
	}
	if err != nil {
		return nil, errors.Join(err, d.unmount())
	}
	return d, nil
}

func (d *disk) unmount() (err error) {
	if d.faulty != nil {
		err = d.faulty.Close()
	}
	// A child that another history is starting can hold this process's open files for a moment.
	return errors.Join(err, syscall.Unmount(d.volume, syscall.MNT_DETACH))
}

// dataDir is the data directory for weir, and realDir the same for the test.
func (d *disk) dataDir() string { return filepath.Join(d.seenAt, "data") }
func (d *disk) realDir() string { return filepath.Join(d.volume, "data") }

// fill takes all free space, as another program might.
func (d *disk) fill() error {
	file, err := os.OpenFile(filepath.Join(d.volume, "filler"), os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer file.Close()
	d.isFull = true
	end, err := file.Seek(0, io.SeekEnd)
	for size := int64(16 << 20); size >= 4096 && err == nil; {
		err = syscall.Fallocate(int(file.Fd()), 0, end, size)
		switch {
		case err == nil:
			end += size
		case errors.Is(err, syscall.ENOSPC):
			size /= 4
			err = nil
		case errors.Is(err, syscall.EINTR):
			err = nil
		}
	}
	return err
}

func (d *disk) free() error {
	d.isFull = false
	filler := filepath.Join(d.volume, "filler")
	return errors.Join(os.Truncate(filler, 0), os.Remove(filler))
}

// copyTree copies the files of one directory over those of another, as cp -a does.
func copyTree(from, to string) error {
	return filepath.WalkDir(from, func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		target := filepath.Join(to, strings.TrimPrefix(path, from))
		if entry.IsDir() {
			return os.MkdirAll(target, 0o700)
		}
		content, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		return os.WriteFile(target, content, 0o600)
	})
}
