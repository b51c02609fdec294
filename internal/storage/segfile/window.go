package segfile

import (
	"errors"
	"io"
	"io/fs"
	"sync"

	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/wab/vfs"
)

// WindowBytes is the size of a reader's buffer. It grows temporarily for larger records.
const WindowBytes = 256 << 10

// Window feeds a scanner from a file. Set its exported fields before first use.
type Window struct {
	File    vfs.File
	Scanner *segment.Scanner
	// Partial treats unreadable bytes as zeros. Unreadable identifies the affected items.
	Partial bool
	// Recent, if not nil, fills b with the bytes at off if they are in memory.
	Recent func(b []byte, off int64) bool

	buf    []byte
	from   int64 // file offset of buf[0]
	failed []badRange
}

// Reuse returns next with w's buffer.
func (w *Window) Reuse(next Window) Window {
	next.buf = w.buf[:0]
	return next
}

// Next returns the scanner's next item. Its payload is valid until the next call.
func (w *Window) Next() (segment.Item, error) {
	for {
		have := w.from + int64(len(w.buf)) - w.Scanner.Offset()
		if have < 0 || w.Scanner.Offset() < w.from {
			w.from, w.buf, have = w.Scanner.Offset(), w.buf[:0], 0
		}
		it, need := w.Scanner.Next(w.buf[int64(len(w.buf))-have:])
		if it.Kind == segment.Locked {
			// The bytes may be intact, so this is a read error, not damage.
			err := ReadFailed(&segment.MissingKeyError{ID: it.Key})
			if !w.Partial {
				return segment.Item{}, err
			}
			w.failed = append(w.failed, badRange{it.Off, it.Off + it.Len, err})
			w.Scanner.GiveUp()
			continue
		}
		if need == 0 {
			return it, nil
		}
		if err := w.fill(int64(need)); err != nil {
			return segment.Item{}, err
		}
	}
}

// Run calls Scanner.Run on the buffered bytes. The result is valid until the next call.
func (w *Window) Run(maxRecords, maxBytes int) (n int, run []byte) {
	at := w.Scanner.Offset() - w.from
	if at < 0 || at > int64(len(w.buf)) {
		return 0, nil
	}
	return w.Scanner.Run(w.buf[at:], maxRecords, maxBytes)
}

// dropLargeBuffer lets go of a buffer that has grown for a very large record. A reader can wait for as long as an
// outage lasts, and each sink has its own.
func (w *Window) dropLargeBuffer() {
	if cap(w.buf) > 32*WindowBytes {
		w.buf = nil
	}
}

// fill makes at least need bytes at the scanner's offset available.
func (w *Window) fill(need int64) error {
	off := w.Scanner.Offset()
	kept := max(0, w.from+int64(len(w.buf))-off)
	want := min(max(need, WindowBytes), w.Scanner.Limit()-off)
	buf := w.buf[:0]
	if int64(cap(buf)) < want || int64(cap(buf)) > 4*max(want, WindowBytes) {
		buf = make([]byte, 0, max(want, min(WindowBytes, w.Scanner.Limit()-off)))
	}
	buf = append(buf, w.buf[int64(len(w.buf))-kept:]...)
	n, err := w.read(buf[kept:want], off+kept)
	w.buf, w.from = buf[:kept+int64(n)], off
	if kept+int64(n) >= need {
		return nil
	}
	return err
}

func (w *Window) read(b []byte, off int64) (int, error) {
	if w.Recent != nil && w.Recent(b, off) {
		return len(b), nil
	}
	if w.Partial {
		w.failed = append(w.failed, readPartly(w.File, b, off)...)
		return len(b), nil
	}
	n, err := w.File.ReadAt(b, off)
	if err == nil || !errors.Is(err, io.EOF) {
		return n, ReadFailed(err)
	}
	// The read ended before the last record. Treat that as damage only if the file size confirms
	// it.
	size, err := w.File.Size()
	if err != nil {
		return n, ReadFailed(err)
	}
	if size > off+int64(n) {
		return n, ReadFailed(io.ErrUnexpectedEOF)
	}
	clear(b[n:])
	return len(b), nil
}

// Verify calls found for each damaged range in a file. last is the index of the last record, and
// synced is the offset up to which the file is known to be synced. If found returns an error,
// Verify stops and returns it.
func Verify(file vfs.File, scanner *segment.Scanner, address string, last uint64, synced int64,
	found func(Damage) error,
) error {
	w := Window{File: file, Scanner: scanner}
	for {
		it, err := w.Next()
		if err != nil {
			return err
		}
		lost := int64(it.Lost)
		switch it.Kind {
		case segment.Record:
			continue
		case segment.Damage:
		case segment.Tail:
			lost = int64(last + 1 - it.Index)
		default:
			return nil
		}
		d := Describe(address, it, lost, nil)
		d.Durable = d.Durable || it.Off < synced
		if err := found(*d); err != nil {
			return err
		}
	}
}

// pageBytes is the granularity at which readPartly isolates read errors.
const pageBytes = 4096

// readPartly fills b from file at off, substituting zeros for bytes that are unreadable or past the
// end. It returns the unreadable ranges.
func readPartly(file vfs.File, b []byte, off int64) (failed []badRange) {
	clear(b)
	if _, err := file.ReadAt(b, off); err == nil {
		return nil
	}
	for at := 0; at < len(b); at += pageBytes {
		page := b[at:min(len(b), at+pageBytes)]
		n, err := file.ReadAt(page, off+int64(at))
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			clear(page[n:])
			failed = append(failed, badRange{off + int64(at), off + int64(at+len(page)), err})
		}
	}
	return failed
}

// ReadFull reads from file at off until b is full or the file ends. If partial is set, it
// substitutes zeros for bytes that it cannot read.
func ReadFull(file vfs.File, b []byte, off int64, partial bool) (int, error) {
	if partial {
		readPartly(file, b, off)
		return len(b), nil
	}
	n, err := file.ReadAt(b, off)
	if err != nil && !errors.Is(err, io.EOF) {
		return n, ReadFailed(err)
	}
	return n, nil
}

// badRange is an unreadable range of a file.
type badRange struct {
	from, to int64
	err      error
}

// Unreadable returns the read error that affected an item, or nil. Pass items in file order.
func (w *Window) Unreadable(it segment.Item) (err error) {
	rest := w.failed[:0]
	for _, f := range w.failed {
		if f.from < it.Off+it.Len && it.Off < f.to {
			err = f.err
		}
		if f.to > it.Off+it.Len {
			rest = append(rest, f)
		}
	}
	w.failed = rest
	return err
}

// ReadError wraps the error of a failed read. The data on disk may be intact.
type ReadError struct{ error }

func (e ReadError) Unwrap() error { return e.error }

// ReadFailed wraps err in a ReadError, unless it is nil or fs.ErrNotExist.
func ReadFailed(err error) error {
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return ReadError{err}
}

// IsReadError reports whether err wraps a ReadError.
func IsReadError(err error) bool {
	_, ok := errors.AsType[ReadError](err)
	return ok
}

// The sizes of each shard's cache of recent writes. It is small unless a reader lags by more than that,
// because the garbage collector lets the heap grow to a multiple of what is in use.
const (
	recentBytes      = 4 << 20
	recentSmallBytes = 128 << 10
)

// Recent caches the latest writes to one file, so that a reader that has caught up needs no I/O. It
// is safe for concurrent use.
//
// The byte at file offset o is at ring[o % len(ring)]. Gaps between groups read as zeros, although
// the file may contain stale bytes there.
type Recent struct {
	mu       sync.Mutex // held only while copying one group or window
	ring     []byte
	file     any   // a pointer that identifies the file
	from, to int64 // the cached range
	lagged   bool  // the small ring was too small for this file
}

// Add caches a group that was written to f at start. limit caps the size of the ring.
func (h *Recent) Add(f any, start int64, group []byte, limit int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(group) > recentSmallBytes/2 {
		h.lagged = true
	}
	switch {
	case h.lagged:
		h.resize(min(recentBytes, limit))
	case f != h.file || h.ring == nil:
		h.resize(min(recentSmallBytes, limit))
	}
	if f != h.file {
		h.lagged = false
	}
	size := int64(len(h.ring))
	if f != h.file || start < h.to || start-h.to > size {
		h.file, h.from, h.to = f, start, start
	}
	for h.to < start {
		gap := h.ring[h.to%size:][:min(size-h.to%size, start-h.to)]
		clear(gap)
		h.to += int64(len(gap))
	}
	for len(group) > 0 {
		n := copy(h.ring[h.to%size:], group)
		group = group[n:]
		h.to += int64(n)
	}
	h.from = max(h.from, h.to-size)
}

// resize gives the ring that size. If that changes it, the cache is emptied.
func (h *Recent) resize(size int64) {
	if int64(len(h.ring)) != size {
		h.ring = make([]byte, size)
		h.from = h.to
	}
}

// Read fills b with the bytes of f at off. It returns false unless all of them are cached.
func (h *Recent) Read(f any, b []byte, off int64) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if f == h.file && h.to-off > recentSmallBytes {
		h.lagged = true
	}
	if f != h.file || off < h.from || off+int64(len(b)) > h.to {
		return false
	}
	size := int64(len(h.ring))
	n := copy(b, h.ring[off%size:])
	copy(b[n:], h.ring)
	return true
}
