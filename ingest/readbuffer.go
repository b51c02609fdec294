package ingest

import (
	"io"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weir-agent/weir/ingest/frame"
)

// readBuffer holds a connection's unparsed input. Only the reader uses it.
//
// It tries a non-blocking read first, and releases an empty buffer before blocking, so idle
// connections hold no memory. The frame deadline starts when a read first blocks in mid-frame.
type readBuffer struct {
	c    *conn
	slab *slab
	r, w int // unread bytes are slab.b[r:w]
	// again is set if gather must run again before the next read.
	again bool
	// need is the length of the frame that begins at r, once its header is known.
	need int
	// trusted is the size of the peer's largest complete frame. It decays with each frame.
	trusted int
	class   int // size class of the next slab
	skip    skip
	swept   int // bytes read during shutdown

	armed    bool // a read deadline is set for the current frame
	consumed bool // that deadline no longer applies

	readFn func(fd uintptr) bool
	n      int
	err    error
}

// skip tracks a frame that is being discarded because it exceeded the memory budget.
type skip struct {
	on      bool
	header  frame.Header
	left    int // payload bytes remaining, excluding the CRC
	running uint32
}

func (in *readBuffer) init(c *conn) {
	in.c = c
	in.readFn = in.readReady
}

func (in *readBuffer) release() {
	in.c.srv.mem.release(in.slab)
	in.slab, in.r, in.w = nil, 0, 0
}

func (in *readBuffer) empty() bool { return in.r == in.w && !in.skip.on }

// unread returns the bytes that were read and not consumed.
func (in *readBuffer) unread() []byte {
	if in.slab == nil {
		return nil
	}
	return in.slab.b[in.r:in.w]
}

// consume takes a whole frame of n bytes out of the buffer.
func (in *readBuffer) consume(n int) {
	in.r += n
	in.need = 0
	in.trusted = max(n, in.trusted-in.trusted/4)
	in.consumed = true
}

// restart resets the frame deadline after a delay that was not the peer's fault.
func (in *readBuffer) restart() { in.consumed = true }

// fill reads at least one more byte. It returns io.EOF at the end of the stream, and
// os.ErrDeadlineExceeded if the frame deadline expires.
func (in *readBuffer) fill() error {
	in.compact()
	in.fit()
	if err := in.disarm(); err != nil {
		return err
	}
	if err := in.c.raw.Read(in.readFn); err != nil {
		return err
	}
	if in.err != nil {
		return in.err
	}
	if in.n == 0 {
		return io.EOF
	}
	in.w += in.n
	in.class = 0
	if in.n >= firstSlabBytes {
		in.class = readAheadClass
	}
	return nil
}

// sweepBytes limits how much is read from a connection during shutdown.
const sweepBytes = 4 << 20

// sweep does a non-blocking read during shutdown, so that frames already sent get replies. It
// reports whether it read anything.
func (in *readBuffer) sweep() bool {
	if in.swept >= sweepBytes {
		return false
	}
	in.n, in.err = 0, nil
	err := in.c.raw.Control(func(fd uintptr) { in.readReady(fd) })
	if err != nil || in.err != nil || in.n <= 0 {
		return false
	}
	in.w += in.n
	in.swept += in.n
	return true
}

// compact moves the unread bytes to the front.
func (in *readBuffer) compact() {
	if in.r == 0 {
		return
	}
	copy(in.slab.b, in.slab.b[in.r:in.w])
	in.w -= in.r
	in.r = 0
}

// grow enlarges a full buffer for the current frame, and reports whether the budget allowed it. The
// new size depends on bytes actually received (four times the buffered amount, or the size of a
// recent frame), so a large length field alone cannot reserve memory.
func (in *readBuffer) grow() bool {
	if in.slab != nil && in.w < len(in.slab.b) {
		return true
	}
	class := slabClass(min(in.need, max(4*in.w, in.trusted, readAheadSlabBytes)))
	bigger := in.c.srv.mem.slab(class)
	if bigger == nil {
		return false
	}
	copy(bigger.b, in.slab.b[:in.w])
	in.c.srv.mem.release(in.slab)
	in.slab = bigger
	return true
}

// fit resizes the buffer: larger if reads fill the smallest class, smaller once large frames stop.
func (in *readBuffer) fit() {
	if in.slab == nil {
		return
	}
	var other *slab
	if in.slab.class < in.class {
		other = in.c.srv.mem.spare(in.class)
	} else if in.slab.class > readAheadClass {
		// Only shrink here. grow enlarges the buffer as bytes arrive.
		if want := slabClass(max(in.need, in.trusted, in.w+1, readAheadSlabBytes)); want < in.slab.class {
			other = in.c.srv.mem.slab(want)
		}
	}
	if other == nil {
		return
	}
	copy(other.b, in.slab.b[:in.w])
	in.c.srv.mem.release(in.slab)
	in.slab = other
}

// disarm clears the deadline of a completed frame.
func (in *readBuffer) disarm() error {
	if !in.armed || !in.consumed {
		in.consumed = false
		return nil
	}
	in.armed, in.consumed = false, false
	return in.deadline(time.Time{})
}

// deadline sets the read deadline without undoing the interrupt from a concurrent shutdown.
func (in *readBuffer) deadline(t time.Time) error {
	err := in.c.nc.SetReadDeadline(t)
	if in.c.srv.stopping.Load() {
		in.c.wake()
	}
	return err
}

// readReady is the callback for RawConn.Read. It returns false to wait for the socket.
func (in *readBuffer) readReady(fd uintptr) bool {
	if in.slab == nil {
		in.take()
	}
	for {
		in.n, in.err = unix.Read(int(fd), in.slab.b[in.w:])
		switch in.err {
		case unix.EINTR:
			continue
		case unix.EAGAIN:
			in.idle()
			return in.err != nil
		}
		return true
	}
}

// take acquires a buffer for the next read.
func (in *readBuffer) take() {
	in.slab = in.c.srv.mem.spare(in.class)
	if in.slab == nil {
		in.slab = in.c.srv.mem.slab(0)
	}
}

// idle prepares to block: it releases an empty buffer, and sets the deadline of a partial frame.
// Any error is stored in in.err.
func (in *readBuffer) idle() {
	in.err = nil
	if in.empty() {
		in.release()
		return
	}
	if in.w == 0 {
		in.release() // the frame is being discarded
	}
	if !in.armed {
		in.armed = true
		in.err = in.deadline(time.Now().Add(in.c.srv.cfg.FrameTimeout))
	}
}
