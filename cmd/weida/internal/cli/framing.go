package cli

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
)

// This file delimits messages on standard input and standard output.
//
//	line      each message, then a newline
//	nul       each message, then a NUL byte
//	length    a 4-byte big-endian length, then the message
//	raw       no framing: the input is one message, and output messages are concatenated

// framing is a way of delimiting messages.
type framing uint8

// The framings.
const (
	lineFraming framing = iota
	nulFraming
	lengthFraming
	rawFraming
)

var framingNames = [...]string{lineFraming: "line", nulFraming: "nul", lengthFraming: "length", rawFraming: "raw"}

// framingChoices lists the names that parseFraming accepts.
const framingChoices = "line, nul, length or raw"

// errTooLong means that a message exceeds the reader's limit or the range of the length prefix.
var errTooLong = errors.New("the message is too long")

// parseFraming returns the framing with the given name.
func parseFraming(name string) (framing, error) {
	for f, n := range framingNames {
		if n == name {
			return framing(f), nil
		}
	}
	return 0, fmt.Errorf("unknown framing %q: use %s", name, framingChoices)
}

// String returns the name.
func (f framing) String() string { return framingNames[f] }

const lengthBytes = 4

// frameReader reads messages.
type frameReader struct {
	in       *bufio.Reader
	framing  framing
	maxBytes int
	eof      bool // the raw input has been read
}

// newFrameReader returns a reader of messages of at most maxBytes bytes.
func newFrameReader(in io.Reader, f framing, maxBytes int) *frameReader {
	return &frameReader{in: bufio.NewReaderSize(in, 64<<10), framing: f, maxBytes: maxBytes}
}

// Next returns the next message, which may be empty. The caller owns the slice. A final line
// without a delimiter counts as a message.
//
// Next returns io.EOF after the last message and io.ErrUnexpectedEOF for a truncated
// length-prefixed message. It also fails with errTooLong or the underlying reader's error.
func (r *frameReader) Next() ([]byte, error) {
	switch r.framing {
	case lineFraming:
		return r.readDelimited('\n')
	case nulFraming:
		return r.readDelimited(0)
	case lengthFraming:
		return r.readPrefixed()
	case rawFraming:
	}
	if r.eof {
		return nil, io.EOF
	}
	r.eof = true
	return r.readAll()
}

// readDelimited returns the bytes before the next delim.
func (r *frameReader) readDelimited(delim byte) ([]byte, error) {
	var message []byte
	for {
		part, err := r.in.ReadSlice(delim)
		last := err == nil
		if last {
			part = part[:len(part)-1]
		}
		if len(message)+len(part) > r.maxBytes {
			return nil, errTooLong
		}
		message = append(message, part...)
		switch {
		case last:
			return message, nil
		case errors.Is(err, bufio.ErrBufferFull):
		case errors.Is(err, io.EOF) && len(message) > 0:
			return message, nil
		default:
			return nil, err
		}
	}
}

// readPrefixed reads a length-prefixed message. It allocates as data arrives instead of trusting
// the length.
func (r *frameReader) readPrefixed() ([]byte, error) {
	var head [lengthBytes]byte
	if _, err := io.ReadFull(r.in, head[:]); err != nil {
		return nil, err
	}
	n := binary.BigEndian.Uint32(head[:])
	if uint64(n) > uint64(r.maxBytes) {
		return nil, errTooLong
	}
	var b bytes.Buffer
	if _, err := io.CopyN(&b, r.in, int64(n)); err != nil {
		if errors.Is(err, io.EOF) {
			err = io.ErrUnexpectedEOF
		}
		return nil, err
	}
	return b.Bytes(), nil
}

// readAll reads the rest of the input.
func (r *frameReader) readAll() ([]byte, error) {
	b, err := io.ReadAll(io.LimitReader(r.in, int64(r.maxBytes)+1))
	if err == nil && len(b) > r.maxBytes {
		err = errTooLong
	}
	return b, err
}

// frameWriter writes messages.
type frameWriter struct {
	out       *bufio.Writer
	framing   framing
	ambiguous int
}

// newFrameWriter returns a buffered writer of messages. The caller must call Flush.
func newFrameWriter(out io.Writer, f framing) *frameWriter {
	return &frameWriter{out: bufio.NewWriterSize(out, 64<<10), framing: f}
}

// Write writes a message. It fails with the underlying writer's error, or with errTooLong if the
// length does not fit the prefix.
func (w *frameWriter) Write(message []byte) error {
	switch w.framing {
	case lineFraming:
		return w.writeDelimited(message, '\n')
	case nulFraming:
		return w.writeDelimited(message, 0)
	case lengthFraming:
		if uint64(len(message)) > math.MaxUint32 {
			return errTooLong
		}
		if _, err := w.out.Write(binary.BigEndian.AppendUint32(nil, uint32(len(message)))); err != nil {
			return err
		}
	case rawFraming:
	}
	_, err := w.out.Write(message)
	return err
}

func (w *frameWriter) writeDelimited(message []byte, delim byte) error {
	if bytes.IndexByte(message, delim) >= 0 {
		w.ambiguous++
	}
	if _, err := w.out.Write(message); err != nil {
		return err
	}
	return w.out.WriteByte(delim)
}

// Ambiguous returns the number of messages that contained the delimiter, which a reader will split.
// It is 0 for lengthFraming and rawFraming.
func (w *frameWriter) Ambiguous() int { return w.ambiguous }

// Copy streams a message of any length without buffering. It is valid only for rawFraming.
func (w *frameWriter) Copy(r io.Reader) (int64, error) {
	n, err := io.Copy(flusher{w.out}, r)
	return n, err
}

// flusher flushes after every write.
type flusher struct{ out *bufio.Writer }

func (f flusher) Write(p []byte) (int, error) {
	n, err := f.out.Write(p)
	if err == nil {
		err = f.out.Flush()
	}
	return n, err
}

// Flush writes any buffered data.
func (w *frameWriter) Flush() error { return w.out.Flush() }
