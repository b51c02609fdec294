package weir

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"syscall"
	"time"

	"github.com/weir-agent/weir/ingest/frame"
	"github.com/weir-agent/weir/ingest/tlsdial"
	"github.com/weir-agent/weir/internal/system/socketpath"
)

// replyBufferBytes fits many replies, and always at least one.
const replyBufferBytes = 16 << 10

// conn is a connection to the daemon. It must be closed after an error.
type conn struct {
	nc  net.Conn
	raw syscall.RawConn // nil if nc does not provide one
	in  *bufio.Reader
	// reply is the last frame that was read.
	reply [frame.Overhead + frame.MaxCoordinateBytes]byte
}

func socketPath(path string) string {
	if path != "" {
		return path
	}
	return socketpath.Find()
}

func dial(ctx context.Context, path string, conf *tls.Config) (*conn, error) {
	path = socketPath(path)
	if tlsdial.Is(path) {
		nc, err := tlsdial.DialWith(ctx, path, conf)
		if err != nil {
			return nil, fmt.Errorf("weir: connect: %w", err)
		}
		return newConn(nc), nil
	}
	return dialSocket(ctx, path)
}

// dialPatiently is like dial, but keeps trying while the daemon is down or busy, until ctx is done.
func dialPatiently(ctx context.Context, path string, conf *tls.Config) (*conn, error) {
	for pause := 5 * time.Millisecond; ; pause = min(2*pause, 200*time.Millisecond) {
		l, err := dial(ctx, path, conf)
		down := errors.Is(err, errRefused) || errors.Is(err, syscall.EAGAIN) ||
			errors.Is(err, syscall.ENOENT) && errors.As(err, new(*net.OpError)) // not a missing certificate
		if !down || !retriesConnect() {
			return l, err
		}
		if !sleep(ctx, pause) {
			return nil, fmt.Errorf("%w (%w)", err, ctx.Err())
		}
	}
}

func newConn(nc net.Conn) *conn {
	l := &conn{nc: nc, in: bufio.NewReaderSize(nc, replyBufferBytes)}
	if t, ok := nc.(*tls.Conn); ok { // idle peeks at the encrypted stream
		nc = t.NetConn()
	}
	if sc, ok := nc.(syscall.Conn); ok {
		if raw, err := sc.SyscallConn(); err == nil {
			l.raw = raw
		}
	}
	return l
}

// idle reports whether a request may be sent: the daemon has neither closed the connection nor sent
// unsolicited data, which would be mistaken for the reply.
func (l *conn) idle() bool {
	if l.in.Buffered() > 0 {
		return false
	}
	if l.raw == nil {
		return true
	}
	quiet := false
	err := l.raw.Read(func(fd uintptr) bool {
		quiet = isQuiet(fd)
		return true
	})
	return err == nil && quiet
}

// read reads the reply to a frame of type sent and returns its payload, which is valid until the
// next call. It validates the header, including the type's length limit, before reading the
// payload. A Nack is returned as a *NackError. Any error except a transient Nack leaves the
// connection unusable.
func (l *conn) read(sent frame.Type) ([]byte, error) {
	head := l.reply[:frame.HeaderLen]
	if _, err := io.ReadFull(l.in, head); err != nil {
		return nil, fmt.Errorf("weir: read the reply: %w", err)
	}
	h, err := frame.ParseReplyHeader(head, sent)
	if err != nil {
		return nil, fmt.Errorf("weir: read the reply: %w", err)
	}
	whole := l.reply[:h.FrameLen()]
	if _, err := io.ReadFull(l.in, whole[frame.HeaderLen:]); err != nil {
		return nil, fmt.Errorf("weir: read the reply: %w", err)
	}
	payload, err := frame.ParsePayload(whole, h)
	if err != nil {
		return nil, fmt.Errorf("weir: read the reply: %w", err)
	}
	if h.Type != frame.Nack {
		return payload, nil
	}
	n, err := frame.ParseNack(payload)
	if err != nil {
		return nil, fmt.Errorf("weir: read the reply: %w", err)
	}
	return nil, &NackError{Reason: n.Reason, Version: n.Version}
}

// write writes complete frames with a deadline and returns the number of bytes written.
func (l *conn) write(b []byte, deadline time.Time) (n int, err error) {
	if err = l.nc.SetWriteDeadline(deadline); err == nil {
		n, err = l.nc.Write(b)
	}
	if err != nil {
		return n, fmt.Errorf("weir: write: %w", err)
	}
	return n, nil
}
