package filesink

import (
	"errors"
	"io"
	"io/fs"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/weir-agent/weir/internal/storage/readback"
	"github.com/weir-agent/weir/wab/vfs"
)

const (
	// createPause is the time that a rotator gets to create the next file. logrotate reports an error if that
	// exists already.
	createPause = 100 * time.Millisecond
	// maxReopens is how often one group of batches follows the file before it fails.
	maxReopens = 3
)

// errChanged reports that another process modified the file.
var errChanged = errors.New("the file was removed, replaced or modified by another process")

// inodeOf returns the inode of f, or 0 if its file system has none.
func inodeOf(f vfs.File) uint64 {
	real, ok := f.(interface{ Stat() (fs.FileInfo, error) })
	if !ok {
		return 0
	}
	info, err := real.Stat()
	if err != nil {
		return 0
	}
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		return st.Ino
	}
	return 0
}

// checkName returns errChanged unless o.name is still the open file, and has that size.
func (o *output) checkName(size int64) error {
	f, err := o.fs.OpenRead(o.name)
	// A rotator creates the next file as root, and only then gives it away.
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) || errors.Is(err, vfs.ErrNotRegular) {
		return errChanged
	}
	if err != nil {
		return err
	}
	defer f.Close() // read only
	hasSize, err := readback.EndsAt(f, size)
	if err != nil {
		return err
	}
	if !hasSize || !o.isOpenFile(f, size) {
		return errChanged
	}
	return nil
}

// isOpenFile reports whether named, which was just opened by o.name and has that size, is the open file. On some
// mounts, one file has several inode numbers.
func (o *output) isOpenFile(named vfs.File, size int64) bool {
	if inodeOf(named) == o.inode {
		return true
	}
	if size > o.size { // no other file has the lines that were just written
		return readback.Equal(named, o.file, o.size, size)
	}
	again, err := o.fs.OpenRead(o.name)
	if err != nil {
		return false
	}
	defer again.Close() // read only
	// If the numbers mean nothing, the check after the write finds a rotation.
	return inodeOf(again) != inodeOf(named)
}

// checkWrite returns errChanged if the file was rotated while it was written up to end, and takes the lines
// back. They cannot count as delivered, because a compressor may have finished without them. Whatever starts
// after this check reads them all.
func (o *output) checkWrite(end int64) error {
	keep := o.size
	if o.size > 0 {
		var before [1]byte
		if err := readFull(o.file, before[:], o.size-1); err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		if before[0] == 0 { // copytruncate came just before the write, which has left a hole
			keep = 0
		}
	}
	if keep == o.size {
		if err := o.checkName(end); !errors.Is(err, errChanged) {
			return err
		}
	}
	hasSize, err := readback.EndsAt(o.file, end)
	if !hasSize { // it is truncated, or has the lines of another process
		return errors.Join(errChanged, err)
	}
	return errors.Join(errChanged, o.file.Truncate(keep), o.file.SyncData())
}

// letGo leaves the file to the process that has changed it. The next append opens whatever has the name then.
func (o *output) letGo() error {
	o.leave()
	err := o.close()
	time.Sleep(createPause)
	return err
}

// rotations returns the names of the files that look like rotations of the output, such as out.jsonl.1.gz or
// out-20260101.jsonl.
func (o *output) rotations() (names []string) {
	entries, _ := o.fs.ReadDir(".") // without them, records are written again
	stem := strings.TrimSuffix(o.name, filepath.Ext(o.name))
	for _, e := range entries {
		rest, ok := strings.CutPrefix(e.Name, o.name)
		if !ok {
			rest, ok = strings.CutPrefix(e.Name, stem)
		}
		if ok && strings.IndexAny(rest, ".-_") == 0 && strings.IndexAny(rest, "0123456789") == 1 {
			names = append(names, e.Name)
		}
	}
	return names
}

// settleRotated looks for a write that a crash interrupted, in case its file was rotated before this start.
// If that fails, its records are written again.
func (o *output) settleRotated() {
	if o.journal == nil || o.journal.intent == nil || o.journal.intent.Inode == 0 {
		return
	}
	intent := *o.journal.intent
	for _, name := range o.rotations() {
		f, err := o.fs.Open(name)
		if err != nil {
			continue
		}
		if inodeOf(f) == intent.Inode && o.journal.began(f) {
			_, _ = o.repair(f)
			o.leave()
		}
		_ = f.Close() // repair has synced it
	}
}
