package zeromq

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"net"

	"github.com/weir-agent/weir/internal/connectors/socket"
)

const (
	greetingBytes = 64
	// overheadBytes is what a message may have beyond its body: frame headers, a topic and an envelope.
	// It also limits a command.
	overheadBytes = 4096
	// maxFrames limits the frames of a message.
	maxFrames = 32

	// The flags of a frame.
	flagMore, flagLong, flagCommand = 1, 2, 4
)

// wire is the connection that zmq4 sees. zmq4 allocates whatever length a frame announces, so it reads
// only from a buffer that holds one whole message within the limits.
type wire struct {
	net.Conn
	in       *bufio.Reader
	out      *bufio.Writer
	message  bytes.Buffer
	greeting bool // zmq4 is in its handshake, where it calls neither fill nor Flush
	begun    bool // the greeting has been read
}

func newWire(conn net.Conn) *wire {
	return &wire{Conn: conn, in: bufio.NewReader(conn), out: bufio.NewWriter(conn), greeting: true}
}

func (w *wire) Write(p []byte) (int, error) {
	if w.greeting {
		return w.Conn.Write(p)
	}
	return w.out.Write(p)
}

func (w *wire) Read(p []byte) (int, error) {
	if w.greeting && w.message.Len() == 0 {
		var err error
		if w.begun {
			_, err = w.fill(0)
		} else if err = w.checkSignature(); err == nil {
			w.begun, err = true, socket.Copy(&w.message, w.in, greetingBytes)
		}
		if err != nil {
			return 0, err
		}
	}
	return w.message.Read(p)
}

// checkSignature rejects another protocol at its first byte, instead of waiting for a whole greeting.
func (w *wire) checkSignature() error {
	first, err := w.in.Peek(1)
	if err == nil && first[0] != 0xFF {
		return fmt.Errorf("the peer is not a ZeroMQ socket: it began with %q", first)
	}
	return err
}

// fill reads the next message or command into the buffer. It skips a message above the limits and returns
// an error that wraps socket.ErrUnfit.
func (w *wire) fill(maxBytes int) (command bool, err error) {
	w.message = bytes.Buffer{}
	var unfit error
	for frames, more := 1, true; more; frames++ {
		var header [9]byte
		if _, err := io.ReadFull(w.in, header[:2]); err != nil {
			return false, err
		}
		used, size := header[:2], uint64(header[1])
		if header[0]&flagLong != 0 {
			if _, err := io.ReadFull(w.in, header[2:]); err != nil {
				return false, err
			}
			used, size = header[:], binary.BigEndian.Uint64(header[1:])
		}
		more, command = header[0]&flagMore != 0, command || header[0]&flagCommand != 0
		into := &w.message
		if frames > maxFrames {
			unfit = fmt.Errorf("%w: it has more than %d frames", socket.ErrUnfit, maxFrames)
		} else if size > uint64(max(0, maxBytes+overheadBytes-w.message.Len())) {
			unfit = tooLarge(maxBytes)
		}
		if unfit != nil && w.greeting {
			return false, unfit
		} else if unfit != nil {
			into = nil
		} else {
			into.Write(used)
		}
		if err := socket.Copy(into, w.in, size); err != nil {
			return false, err
		}
	}
	return command, unfit
}

func tooLarge(maxBytes int) error {
	return fmt.Errorf("%w: it is larger than max_message_bytes, %d", socket.ErrUnfit, maxBytes)
}
