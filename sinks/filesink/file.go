package filesink

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"strconv"
	"strings"

	"github.com/weir-agent/weir/internal/storage/readback"
	"github.com/weir-agent/weir/wab/vfs"
)

// copyBytes is the chunk size for scanning and copying a file.
const copyBytes = 64 << 10

// output manages the current file and its rotation. It is owned by the writer goroutine.
type output struct {
	fs     vfs.FS
	name   string
	file   vfs.File // nil if no file is open
	inode  uint64   // of file, or 0
	size   int64    // length of the complete, synced lines
	opened int      // number of files opened so far
	// failed means the file at name must be renamed and never reopened. If empty is also set, it is
	// removed instead.
	failed, empty bool
	journal       *journal // nil if repeated records are written again
}

// open opens or creates the file and repairs a torn last line.
func (o *output) open() error {
	o.settleRotated()
	f, err := o.fs.Open(o.name)
	if errors.Is(err, fs.ErrNotExist) {
		// An earlier run may have been killed before it synced the rename that freed the name.
		if err = o.fs.SyncDir("."); err == nil {
			f, err = o.fs.Create(o.name)
		}
		if err == nil {
			if err = o.fs.SyncDir("."); err != nil {
				_ = f.Close() // nothing was written
			}
		}
	}
	if err != nil {
		return fmt.Errorf("open %s: %w", o.name, err)
	}
	size, err := o.repair(f)
	if err != nil {
		_ = f.Close() // the repair error takes precedence
		return fmt.Errorf("repair %s: %w", o.name, err)
	}
	o.file, o.inode, o.size = f, inodeOf(f), size
	o.opened++
	return nil
}

// repair moves any bytes after the last line feed of f to a separate file and truncates f. Such a
// line was torn by a crash and was never reported as delivered. A crash during repair never loses
// the line, but may leave it in both files.
func (o *output) repair(f vfs.File) (int64, error) {
	size, err := f.Size()
	if err != nil {
		return 0, err
	}
	size = readback.Size(f, size)
	whole := size
	var spans []span
	if o.journal != nil {
		if whole, spans, err = o.journal.intact(f, size); err != nil {
			return 0, err
		}
	}
	if whole, err = lastLineEnd(f, whole); err != nil {
		return 0, err
	}
	if whole < size {
		if err := o.saveTorn(f, whole, size); err != nil {
			return 0, err
		}
		if err := f.Truncate(whole); err != nil {
			return 0, err
		}
	}
	// Make any unsynced lines of an earlier run durable before appending to them.
	if err := f.SyncData(); err != nil {
		return 0, err
	}
	if err := o.fs.SyncDir("."); err != nil {
		return 0, err
	}
	if o.journal != nil {
		// Whoever has removed or truncated the output without a rotation may want it written again.
		if whole < o.journal.size && len(o.rotations()) == 0 {
			o.journal.forget()
		}
		o.journal.record(entry{Size: whole, Spans: spans}, true)
	}
	return whole, nil
}

// lastLineEnd returns the offset after the last line feed in the first size bytes of f.
func lastLineEnd(f vfs.File, size int64) (int64, error) {
	buf := make([]byte, min(copyBytes, size))
	for end := size; end > 0; {
		start := max(0, end-copyBytes)
		part := buf[:end-start]
		if err := readFull(f, part, start); err != nil {
			return 0, err
		}
		if i := bytes.LastIndexByte(part, '\n'); i >= 0 {
			return start + int64(i) + 1, nil
		}
		end = start
	}
	return 0, nil
}

// readFull reads len(p) bytes at off. It ignores io.EOF if p was filled.
func readFull(f vfs.File, p []byte, off int64) error {
	n, err := f.ReadAt(p, off)
	if n == len(p) {
		return nil
	}
	return err
}

func (o *output) saveTorn(f vfs.File, from, to int64) error {
	name, err := o.nextName(o.name + ".torn.")
	if err != nil {
		return err
	}
	dst, err := o.fs.Create(name)
	if err != nil {
		return err
	}
	buf := make([]byte, min(copyBytes, to-from))
	for off := from; off < to && err == nil; off += int64(len(buf)) {
		part := buf[:min(int64(len(buf)), to-off)]
		if err = readFull(f, part, off); err == nil {
			_, err = dst.WriteAt(part, off-from)
		}
	}
	if err == nil {
		err = dst.SyncData()
	}
	if err := errors.Join(err, dst.Close()); err != nil {
		return err
	}
	return o.fs.SyncDir(".")
}

// nextName returns prefix followed by a number higher than any in use.
func (o *output) nextName(prefix string) (string, error) {
	entries, err := o.fs.ReadDir(".")
	if err != nil {
		return "", err
	}
	var last uint64
	for _, e := range entries {
		digits, ok := strings.CutPrefix(e.Name, prefix)
		if !ok {
			continue
		}
		if n, err := strconv.ParseUint(digits, 10, 64); err == nil && n < math.MaxUint64 {
			last = max(last, n)
		}
	}
	return prefix + strconv.FormatUint(last+1, 10), nil
}

// ready opens the file if necessary.
func (o *output) ready() error {
	if o.failed {
		if err := o.clearFailed(); err != nil {
			return err
		}
	}
	if o.file == nil {
		return o.open()
	}
	return nil
}

// append appends complete lines, those of the records in spans, and syncs them. After an error the
// file is closed. Unless that is errChanged, it is never written again.
func (o *output) append(spans []span, parts ...[]byte) error {
	if err := o.ready(); err != nil {
		return err
	}
	if o.journal != nil {
		o.journal.announce(o.inode, o.size, spans, parts)
	}
	err := o.tryAppend(parts)
	if errors.Is(err, errChanged) {
		return errors.Join(fmt.Errorf("write %s: %w", o.name, err), o.letGo())
	}
	if err != nil {
		return errors.Join(fmt.Errorf("write %s: %w", o.name, err), o.retire())
	}
	if o.journal != nil {
		o.journal.record(entry{Size: o.size, Done: true}, false)
	}
	return nil
}

// leave tells the journal that the next file starts empty.
func (o *output) leave() {
	if o.journal != nil {
		o.journal.record(entry{}, true)
	}
}

func (o *output) tryAppend(parts [][]byte) error {
	if err := o.checkName(o.size); err != nil {
		return err
	}
	end := o.size
	for _, p := range parts {
		if _, err := o.file.WriteAt(p, end); err != nil {
			return err
		}
		end += int64(len(p))
	}
	if err := o.checkWrite(end); err != nil {
		return err
	}
	if err := o.file.SyncData(); err != nil {
		return err
	}
	o.size = end
	return nil
}

// rotate closes the file and renames it to the next number. The next append creates a new one.
func (o *output) rotate() error {
	if errors.Is(o.checkName(o.size), errChanged) {
		return o.letGo()
	}
	o.leave()
	err := o.close()
	return errors.Join(err, o.renameToNext())
}

// retire abandons the file after a failure. It tries to truncate the unsynced lines so that they do
// not appear in both this file and the next.
func (o *output) retire() error {
	o.leave()
	err := o.file.Truncate(o.size) // best effort
	o.empty = err == nil && o.size == 0
	o.failed = true
	return errors.Join(o.close(), o.clearFailed())
}

// clearFailed renames or removes the failed file to free its name. It is safe to retry.
func (o *output) clearFailed() error {
	var err error
	if o.empty { // avoid leaving one empty file per failed attempt
		if err = o.fs.Remove(o.name); err == nil {
			err = o.fs.SyncDir(".")
		}
	} else {
		err = o.renameToNext()
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	o.failed = false
	return nil
}

func (o *output) renameToNext() error {
	name, err := o.nextName(o.name + ".")
	if err != nil {
		return err
	}
	if err := o.fs.Rename(o.name, name); err != nil {
		return err
	}
	return o.fs.SyncDir(".")
}

func (o *output) close() error {
	if o.file == nil {
		return nil
	}
	err := o.file.Close()
	o.file = nil
	return err
}
