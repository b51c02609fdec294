// Package framing delimits messages on standard input and standard output.
//
//	line      each message, then a newline
//	nul       each message, then a NUL byte
//	length    a 4-byte big-endian length, then the message
//	raw       no framing: the input is one message, and output messages are concatenated
package framing

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
)

// Framing is a way of delimiting messages.
type Framing uint8

// The framings.
const (
	Line Framing = iota
	Nul
	Length
	Raw
)

var names = [...]string{Line: "line", Nul: "nul", Length: "length", Raw: "raw"}

// Names lists the names that Parse accepts.
const Names = "line, nul, length or raw"

// ErrTooLong means that a message exceeds the reader's limit or the range of the length prefix.
var ErrTooLong = errors.New("the message is too long")

// Parse returns the framing with the given name.
func Parse(name string) (Framing, error) {
	for f, n := range names {
		if n == name {
			return Framing(f), nil
		}
	}
	return 0, fmt.Errorf("unknown framing %q: use %s", name, Names)
}

// String returns the name.
func (f Framing) String() string { return names[f] }

const lengthBytes = 4

// Reader reads messages.
type Reader struct {
	in       *bufio.Reader
	framing  Framing
	maxBytes int
	eof      bool // the raw input has been read
}

// NewReader returns a reader of messages of at most maxBytes bytes.
func NewReader(in io.Reader, f Framing, maxBytes int) *Reader {
	return &Reader{in: bufio.NewReaderSize(in, 64<<10), framing: f, maxBytes: maxBytes}
}

// Next returns the next message, which may be empty. The caller owns the slice. A final line
// without a delimiter counts as a message.
//
// Next returns io.EOF after the last message and io.ErrUnexpectedEOF for a truncated
// length-prefixed message. It also fails with ErrTooLong or the underlying reader's error.
func (r *Reader) Next() ([]byte, error) {
	switch r.framing {
	case Line:
		return r.readDelimited('\n')
	case Nul:
		return r.readDelimited(0)
	case Length:
		return r.readPrefixed()
	case Raw:
	}
	if r.eof {
		return nil, io.EOF
	}
	r.eof = true
	return r.readAll()
}

// readDelimited returns the bytes before the next delim.
func (r *Reader) readDelimited(delim byte) ([]byte, error) {
	var message []byte
	for {
		part, err := r.in.ReadSlice(delim)
		last := err == nil
		if last {
			part = part[:len(part)-1]
		}
		if len(message)+len(part) > r.maxBytes {
			return nil, ErrTooLong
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
func (r *Reader) readPrefixed() ([]byte, error) {
	var head [lengthBytes]byte
	if _, err := io.ReadFull(r.in, head[:]); err != nil {
		return nil, err
	}
	n := binary.BigEndian.Uint32(head[:])
	if uint64(n) > uint64(r.maxBytes) {
		return nil, ErrTooLong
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
func (r *Reader) readAll() ([]byte, error) {
	b, err := io.ReadAll(io.LimitReader(r.in, int64(r.maxBytes)+1))
	if err == nil && len(b) > r.maxBytes {
		err = ErrTooLong
	}
	return b, err
}

// Writer writes messages.
type Writer struct {
	out       *bufio.Writer
	framing   Framing
	ambiguous int
}

// NewWriter returns a buffered writer of messages. The caller must call Flush.
func NewWriter(out io.Writer, f Framing) *Writer {
	return &Writer{out: bufio.NewWriterSize(out, 64<<10), framing: f}
}

// Write writes a message. It fails with the underlying writer's error, or with ErrTooLong if the
// length does not fit the prefix.
func (w *Writer) Write(message []byte) error {
	switch w.framing {
	case Line:
		return w.writeDelimited(message, '\n')
	case Nul:
		return w.writeDelimited(message, 0)
	case Length:
		if uint64(len(message)) > math.MaxUint32 {
			return ErrTooLong
		}
		if _, err := w.out.Write(binary.BigEndian.AppendUint32(nil, uint32(len(message)))); err != nil {
			return err
		}
	case Raw:
	}
	_, err := w.out.Write(message)
	return err
}

func (w *Writer) writeDelimited(message []byte, delim byte) error {
	if bytes.IndexByte(message, delim) >= 0 {
		w.ambiguous++
	}
	if _, err := w.out.Write(message); err != nil {
		return err
	}
	return w.out.WriteByte(delim)
}

// Ambiguous returns the number of messages that contained the delimiter, which a reader will split.
// It is 0 for Length and Raw.
func (w *Writer) Ambiguous() int { return w.ambiguous }

// Copy streams a message of any length without buffering. It is valid only for Raw.
func (w *Writer) Copy(r io.Reader) (int64, error) {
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
func (w *Writer) Flush() error { return w.out.Flush() }
