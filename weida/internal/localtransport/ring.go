package localtransport

import "github.com/weir-agent/weir/weida/internal/bufpool"

// ring is a byte ring buffer that grows on demand up to a limit, so a stream's memory use depends
// on how far the reader lags and not on the stream's length.
type ring struct {
	pooled *bufpool.Buffer // holds buf
	buf    []byte
	head   int // index of the first unread byte
	length int
}

// minRingBytes is the smallest allocation for a ring.
const minRingBytes = 512

// write appends as much of p as fits within limit and returns the number of bytes written.
func (r *ring) write(p []byte, limit int) int {
	p = p[:min(len(p), max(0, limit-r.length))]
	if r.length+len(p) > len(r.buf) {
		r.grow(min(limit, max(2*len(r.buf), r.length+len(p), minRingBytes)))
	}
	next := r.head + r.length
	if next >= len(r.buf) {
		next -= len(r.buf)
	}
	n := copy(r.buf[next:], p)
	copy(r.buf, p[n:])
	r.length += len(p)
	return len(p)
}

// grow reallocates the buffer to size bytes.
func (r *ring) grow(size int) {
	pooled := bufpool.Get(size)
	buf := pooled.Bytes[:size]
	length := r.length
	r.read(buf[:length])
	r.pooled.Release()
	*r = ring{pooled: pooled, buf: buf, length: length}
}

// release discards the content, and recycles the memory.
func (r *ring) release() {
	r.pooled.Release()
	*r = ring{}
}

// read moves up to len(p) bytes into p and returns the number of bytes read.
func (r *ring) read(p []byte) int {
	p = p[:min(len(p), r.length)]
	n := copy(p, r.buf[r.head:min(len(r.buf), r.head+len(p))])
	copy(p[n:], r.buf)
	r.length -= len(p)
	if r.head += len(p); r.head >= len(r.buf) {
		r.head -= len(r.buf)
	}
	if r.length == 0 {
		r.head = 0
	}
	return len(p)
}
