package zmq

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/weir-agent/weir/weida/zmq/internal/zmtp"
)

const (
	readBufferBytes = 32 << 10
	// trustedBytes is what a header alone can make a link allocate. A larger body grows as it arrives.
	trustedBytes = 1 << 20
)

// link reads and writes the frames of one connection. One goroutine may read while another writes.
type link struct {
	conn    net.Conn
	kind    kind
	options *Options

	// The handshake sets these.
	hasCommands bool // the peer speaks ZMTP 3.1
	cipher      *zmtp.Cipher

	// These belong to the reader.
	source *watchedReader
	in     *bufio.Reader
	frames [][]byte // of the message that is being read
	size   uint64   // of those frames

	written int64 // bytes; it belongs to the writer
}

func newLink(conn net.Conn, k kind, o *Options) *link {
	source := &watchedReader{conn: conn}
	return &link{conn: conn, kind: k, options: o, source: source, in: bufio.NewReaderSize(source, readBufferBytes)}
}

// write sends whole frames.
func (l *link) write(frames []byte) error {
	if l.cipher != nil {
		var err error
		frames, err = l.cipher.SealFrames(nil, frames)
		if err != nil {
			return err
		}
	}
	n, err := l.conn.Write(frames)
	l.written += int64(n)
	return err
}

func (l *link) writeBatch(b *batch) error {
	if len(b.shared) == 0 {
		return l.write(b.frames)
	}
	parts := net.Buffers(b.parts())
	if l.cipher != nil {
		for i, part := range parts {
			sealed, err := l.cipher.SealFrames(nil, part)
			if err != nil {
				return err
			}
			parts[i] = sealed
		}
	}
	n, err := parts.WriteTo(l.conn)
	l.written += n
	return err
}

// receive returns the next message. If a command arrives first, even between a message's frames, it returns that
// and no frames.
func (l *link) receive() ([][]byte, zmtp.Command, error) {
	for {
		h, body, err := l.readFrame()
		if err != nil {
			return nil, zmtp.Command{}, err
		}
		if h.Command {
			command, err := zmtp.ParseCommand(body)
			return nil, command, err
		}
		l.frames = append(l.frames, body)
		l.size += h.Size
		if !h.More {
			return l.takeFrames(), zmtp.Command{}, nil
		}
	}
}

func (l *link) takeFrames() [][]byte {
	frames := l.frames
	l.frames = nil
	l.size = 0
	return frames
}

func (l *link) readFrame() (zmtp.Header, []byte, error) {
	h, err := l.readHeader()
	if err != nil {
		return h, nil, err
	}
	if l.cipher != nil {
		return l.readEncrypted(h)
	}
	if err := l.checkLimits(h); err != nil {
		return h, nil, err
	}
	body, err := l.readBody(h)
	return h, body, err
}

func (l *link) readEncrypted(outer zmtp.Header) (zmtp.Header, []byte, error) {
	// Whether the frame is a command is encrypted too, so at first the larger limit applies.
	size := outer.Size - min(outer.Size, uint64(zmtp.CipherOverhead))
	if size > maxCommandBytes {
		if err := l.checkLimits(zmtp.Header{Size: size}); err != nil {
			return outer, nil, err
		}
	}
	sealed, err := l.readBody(outer)
	if err != nil {
		return outer, nil, err
	}
	h, body, err := l.cipher.OpenFrame(sealed)
	if err != nil {
		return h, nil, err
	}
	return h, body, l.checkLimits(h)
}

// limitError says that a frame takes a message beyond a limit.
type limitError struct {
	frame  zmtp.Header
	amount int
	unit   string
}

func (e *limitError) Error() string {
	return fmt.Sprintf("the peer sent a message of more than %d %s", e.amount, e.unit)
}

func (l *link) checkLimits(h zmtp.Header) error {
	switch {
	case h.Command && h.Size > maxCommandBytes:
		return fmt.Errorf("the peer sent a command of more than %d bytes", maxCommandBytes)
	case h.Command:
		return nil
	case len(l.frames) >= l.options.MaxFrames:
		return &limitError{h, l.options.MaxFrames, "frames"}
	case l.size+h.Size > uint64(l.options.MaxMessageBytes):
		return &limitError{h, l.options.MaxMessageBytes, "bytes"}
	}
	return nil
}

// skipMessage discards the rest of a message, beginning with the body of the frame whose header was read last.
func (l *link) skipMessage(h zmtp.Header) error {
	l.takeFrames()
	for {
		if _, err := io.CopyN(io.Discard, l.in, int64(h.Size)); err != nil {
			return unexpected(err)
		}
		if !h.More && !h.Command {
			return nil
		}
		var err error
		h, err = l.readHeader()
		if err != nil {
			return unexpected(err)
		}
	}
}

func (l *link) readHeader() (zmtp.Header, error) {
	b, err := l.in.Peek(1)
	if err != nil {
		return zmtp.Header{}, err
	}
	b, err = l.in.Peek(zmtp.HeaderBytes(b[0]))
	if err != nil {
		return zmtp.Header{}, unexpected(err)
	}
	h, err := zmtp.ParseHeader(b)
	if err != nil {
		return h, err
	}
	l.source.ttl = 0 // the peer has kept the promise of its last PING
	_, err = l.in.Discard(len(b))
	return h, err
}

// readBody reads the body of a frame that is within the limits.
func (l *link) readBody(h zmtp.Header) ([]byte, error) {
	body := make([]byte, min(h.Size, trustedBytes))
	filled := 0
	for {
		if _, err := io.ReadFull(l.in, body[filled:]); err != nil {
			return nil, unexpected(err)
		}
		filled = len(body)
		missing := h.Size - uint64(filled)
		if missing == 0 {
			return body, nil
		}
		growth := int(min(missing, 3*uint64(filled)))
		body = slices.Grow(body, growth)[:filled+growth]
	}
}

// unexpected marks the end of a connection within a frame.
func unexpected(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

// watchedReader fails a read that gets nothing for too long. Only the time in a read counts, so a socket that has
// stopped reading because its queue is full does not blame the peer.
type watchedReader struct {
	conn        net.Conn
	timeout     time.Duration // of this socket's heartbeats, or 0
	ttl         time.Duration // from the peer's last PING, or 0
	hasDeadline bool

	readBegan atomic.Pointer[time.Time] // nil between reads, and without a timeout
}

// idle returns how long the current read has waited. Any goroutine may call it.
func (w *watchedReader) idle() time.Duration {
	if began := w.readBegan.Load(); began != nil {
		return time.Since(*began)
	}
	return 0
}

func (w *watchedReader) Read(p []byte) (int, error) {
	limit := w.timeout
	if limit == 0 || w.ttl != 0 && w.ttl < limit {
		limit = w.ttl
	}
	// Setting a deadline fails only on a closed connection, which the read reports too.
	if limit != 0 {
		_ = w.conn.SetReadDeadline(time.Now().Add(limit))
	} else if w.hasDeadline {
		_ = w.conn.SetReadDeadline(time.Time{})
	}
	w.hasDeadline = limit != 0
	if w.timeout != 0 {
		now := time.Now()
		w.readBegan.Store(&now)
		defer w.readBegan.Store(nil)
	}

	n, err := w.conn.Read(p)
	if w.hasDeadline && errors.Is(err, os.ErrDeadlineExceeded) {
		return n, fmt.Errorf("the heartbeat failed: the peer was silent for %v", limit)
	}
	return n, err
}
