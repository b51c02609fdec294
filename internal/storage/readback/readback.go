// Package readback answers questions about a file by reading it.
//
// FUSE and network mounts cache or invent a file's link count, inode number and size. Whoever believes a wrong
// attribute refuses a write that has succeeded, which is then repeated, or cuts a file short. So an attribute that
// would have such an effect is checked against the contents.
package readback

import (
	"bytes"
	"errors"
	"io"

	"github.com/weir-agent/weir/wab/vfs"
)

const chunkBytes = 64 << 10

// Size returns the reported size of f, or more if f has bytes beyond it. It never returns less, because a read that
// fails or ends early proves nothing. The caller's own reads report such a failure.
func Size(f io.ReaderAt, reported int64) int64 {
	size := reported
	var last [1]byte
	for step := int64(1); step > 0; {
		if n, _ := f.ReadAt(last[:], size+step-1); n == 0 {
			step /= 2
			continue
		}
		size += step
		step *= 2
	}
	return size
}

// EndsAt reports whether f has exactly size bytes.
func EndsAt(f io.ReaderAt, size int64) (bool, error) {
	from := max(size-1, 0)
	var around [2]byte
	n, err := f.ReadAt(around[:], from)
	if err != nil && !errors.Is(err, io.EOF) {
		return false, err
	}
	return from+int64(n) == size, nil
}

// Equal reports whether both files can be read from the offset from up to to, and have the same bytes there.
func Equal(a, b io.ReaderAt, from, to int64) bool {
	inA := make([]byte, min(chunkBytes, to-from))
	inB := make([]byte, len(inA))
	for at := from; at < to; at += chunkBytes {
		want := int(min(chunkBytes, to-at))
		gotA, _ := a.ReadAt(inA[:want], at) // a read that fails is short
		gotB, _ := b.ReadAt(inB[:want], at)
		if gotA < want || gotB < want || !bytes.Equal(inA[:want], inB[:want]) {
			return false
		}
	}
	return true
}

// Through reports whether the bytes of file, from the offset from up to to, can be read through name. That overrules a
// link count of 0, provided that they are the latest write and include something that no earlier copy of the file has.
func Through(fsys vfs.FS, name string, file vfs.File, from, to int64) bool {
	named, err := fsys.OpenRead(name)
	if err != nil {
		return false
	}
	defer named.Close() // read only
	return from < to && Equal(file, named, from, to)
}
