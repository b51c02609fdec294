package segfile

import (
	"errors"
	"path"
	"syscall"

	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/wab/vfs"
)

// Plan describes a segment file to create.
type Plan struct {
	Dir    string // the shard's directory
	Header segment.Header
	// Spare names a file to reuse, and Filled is its size. If it is empty, a new file is created.
	Spare  string
	Filled int64
	Size   int64
	// Awaited reports whether a producer is waiting for the segment. If so, zero-filling stops
	// early, as soon as the file has reached MinSize.
	Awaited func() bool
	MinSize int64
	// Outrun reports whether appends have used up a segment while this one was being filled. If so,
	// zero-filling stops, and the file keeps its size.
	Outrun func() bool
}

const (
	// zeroChunk is the number of zero bytes written between syncs, and between calls to Awaited.
	zeroChunk = 1 << 20
	// zeroWrite is the size of one write of zeros. Linux caches a file in folios as large as the
	// write that created them, and each later write and sync visits every block of its folio.
	zeroWrite = 64 << 10
)

// Create creates an empty segment whose header and directory entry are durable. On error it removes
// the file, even a spare, to free the space.
func Create(fsys vfs.FS, p Plan) (file vfs.File, name string, size int64, err error) {
	stem := path.Join(p.Dir, Name{Number: p.Header.Number, Run: p.Header.Run}.Stem())
	if name = p.Spare; name != "" {
		file, err = fsys.Open(name)
	} else {
		name = stem + TempSuffix
		file, err = vfs.CreateIn(fsys, name)
	}
	if err == nil {
		size, err = p.fill(file)
	}
	if err == nil {
		err = fsys.Rename(name, stem+ActiveSuffix)
	}
	if err == nil {
		name = stem + ActiveSuffix
		err = fsys.SyncDir(p.Dir)
	}
	if err == nil {
		return file, name, size, nil
	}
	if file != nil {
		err = errors.Join(err, file.Close())
	}
	// If the removal fails, the next start cleans up.
	return nil, "", 0, errors.Join(err, vfs.RemoveAny(fsys, name))
}

// fill preallocates and zero-fills the file, writes the header, syncs, and returns the size.
// Zero-filling saves each later fdatasync a metadata update.
func (p Plan) fill(file vfs.File) (int64, error) {
	filled, size := p.Filled, max(p.Size, p.Filled)
	if filled < size {
		if err := file.Preallocate(filled, size-filled); err != nil {
			return 0, err
		}
	}
	for filled < size && (p.Outrun == nil || !p.Outrun()) {
		if filled >= p.MinSize && p.Awaited() {
			err := file.Truncate(filled)
			if errors.Is(err, syscall.EBUSY) { // another program has it mapped, so it keeps its size
				break
			}
			if err != nil {
				return 0, err
			}
			size = filled
			break
		}
		n := min(zeroChunk, size-filled)
		if err := writeZeros(file, filled, n); err != nil {
			return 0, err
		}
		if filled += n; filled < size {
			// Sync each chunk: one large flush would delay the syncs that producers wait for.
			if err := file.SyncData(); err != nil {
				return 0, err
			}
		}
	}
	if _, err := file.WriteAt(segment.AppendHeader(nil, p.Header), 0); err != nil {
		return 0, err
	}
	return size, file.SyncData()
}

// zeros is never modified.
var zeros [zeroWrite]byte

func writeZeros(file vfs.File, off, n int64) error {
	for end := off + n; off < end; off += zeroWrite {
		if _, err := file.WriteAt(zeros[:min(zeroWrite, end-off)], off); err != nil {
			return err
		}
	}
	return nil
}
