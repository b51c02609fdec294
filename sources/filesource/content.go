package filesource

import (
	"bytes"
	"compress/bzip2"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"syscall"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
)

const (
	// headBytes limits the first line in a fingerprint, and tailBytes the bytes before an offset.
	headBytes = 256
	tailBytes = 1 << 10
	// padding at the end of a file shows space that is written later. It has more zeros than UTF-16 text.
	padding = "\x00\x00\x00\x00"
)

// identity is a file's device and inode. It is only a hint: inodes are reused, and devices renumbered.
type identity struct {
	Device uint64 `json:"device" cbor:"1,keyasint"`
	Inode  uint64 `json:"inode"  cbor:"2,keyasint"`
}

func identityOf(info fs.FileInfo) identity {
	st, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return identity{}
	}
	return identity{Device: uint64(st.Dev), Inode: st.Ino} // the type of Dev differs between systems
}

// fingerprint stands for some bytes without revealing them. The zero value matches anything.
type fingerprint struct {
	_   struct{} `cbor:",toarray"`
	Len int
	Sum uint64
}

func fingerprintOf(b []byte) fingerprint {
	if len(b) == 0 {
		return fingerprint{}
	}
	sum := sha256.Sum256(b)
	return fingerprint{Len: len(b), Sum: binary.LittleEndian.Uint64(sum[:])}
}

// starts reports whether b starts with the bytes of f.
func (f fingerprint) starts(b []byte) bool { return len(b) >= f.Len && fingerprintOf(b[:f.Len]) == f }

// headOf returns the fingerprint of the first line in start, the beginning of a file. Zeros at its end
// may be space that is written later.
func headOf(start []byte) fingerprint {
	start = start[:min(len(start), headBytes)]
	if end := bytes.IndexByte(start, '\n'); end >= 0 {
		start = start[:end+1]
	}
	return fingerprintOf(bytes.TrimRight(start, "\x00"))
}

// tailOf returns the fingerprint of the last bytes of b.
func tailOf(b []byte) fingerprint { return fingerprintOf(b[max(0, len(b)-tailBytes):]) }

// unpacker returns the decompressor for a file name, or nil.
func unpacker(name string) func(io.Reader) (io.Reader, error) {
	switch filepath.Ext(name) {
	case ".gz":
		return func(r io.Reader) (io.Reader, error) { return gzip.NewReader(r) }
	case ".bz2":
		return func(r io.Reader) (io.Reader, error) { return bzip2.NewReader(r), nil }
	case ".zst": // without concurrency, the decoder needs no Close
		return func(r io.Reader) (io.Reader, error) { return zstd.NewReader(r, zstd.WithDecoderConcurrency(1)) }
	}
	return nil
}

// content reads the text of an open file, which may be compressed.
type content struct {
	*os.File
	work   *work
	unpack func(io.Reader) (io.Reader, error)

	// For a compressed file: the text of the last read, which ends where the decompressor stands.
	text   io.Reader
	window []byte
	from   int64
}

// openContent opens name, or returns fs.ErrNotExist if that is no longer the file with that id and birth time.
func openContent(name string, id identity, birth int64, w *work) (*content, error) {
	w.visit(name)
	f, err := os.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0) // it may have become a FIFO
	if err != nil {
		return nil, err
	}
	if info, err := f.Stat(); err != nil || identityOf(info) != id || !info.Mode().IsRegular() {
		return nil, errors.Join(fs.ErrNotExist, err, f.Close())
	}
	if born, ok := birthOf(name, id); !ok || born != birth {
		return nil, errors.Join(fs.ErrNotExist, f.Close())
	}
	return &content{File: f, work: w, unpack: unpacker(name)}, nil
}

// onDisk returns a reader of the file's bytes, even if they are compressed.
func (c *content) onDisk() *content { return &content{File: c.File, work: c.work} }

// ReadAt counts each read as progress, because checking a large file can take minutes.
func (c *content) ReadAt(b []byte, off int64) (int, error) {
	c.work.visit(c.Name())
	return c.File.ReadAt(b, off)
}

// read fills b with the text at off, or with what there is of it.
func (c *content) read(b []byte, off int64) ([]byte, error) {
	if c.unpack == nil {
		n, err := c.ReadAt(b, off)
		if err == io.EOF {
			err = nil
		}
		return b[:n], err
	}
	n, err := c.readPacked(b, off)
	if err != nil && err != io.EOF {
		c.text = nil
		return b[:n], &fs.PathError{Op: "decompress", Path: c.Name(), Err: err}
	}
	return b[:n], nil
}

func (c *content) readPacked(b []byte, off int64) (n int, err error) {
	if c.text == nil || off < c.from {
		if c.text, err = c.unpack(io.NewSectionReader(c, 0, math.MaxInt64)); err != nil {
			c.text = nil
			return 0, err
		}
		c.window, c.from = c.window[:0], 0
	}
	drop := min(off-c.from, int64(len(c.window)))
	c.window, c.from = append(c.window[:0], c.window[drop:]...), c.from+drop
	skipped, err := io.CopyN(io.Discard, c.text, off-c.from)
	c.from += skipped
	kept := copy(b, c.window)
	for n = kept; n < len(b) && err == nil; {
		var more int
		more, err = c.text.Read(b[n:])
		n += more
	}
	c.window = append(c.window, b[kept:n]...)
	return n, err
}

// has reports whether the text before end matches tail.
func (c *content) has(end int64, tail fingerprint) (bool, error) {
	b, err := c.read(make([]byte, tail.Len), end-int64(tail.Len))
	return tail.starts(b), err
}

// end returns the length of the text, and the fingerprint of its last bytes.
func (c *content) end() (length int64, tail fingerprint, err error) {
	buf := make([]byte, tailBytes)
	if c.unpack != nil {
		buf = make([]byte, 64*tailBytes)
		length = c.from + int64(len(c.window)) // so much is known to exist
	} else if info, err := c.Stat(); err != nil {
		return 0, tail, err
	} else {
		length = info.Size()
	}
	for {
		from := max(0, length-tailBytes)
		b, err := c.read(buf, from)
		if length = from + int64(len(b)); err != nil || len(b) < len(buf) || c.unpack == nil {
			return length, tailOf(b), err
		}
	}
}

// deleted reports whether the file has no name any more.
func (c *content) deleted() bool {
	info, err := c.Stat()
	if err != nil {
		return true
	}
	st, ok := info.Sys().(*syscall.Stat_t)
	return ok && st.Nlink == 0
}
