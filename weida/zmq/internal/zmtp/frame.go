package zmtp

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
)

const (
	flagMore    = 1
	flagLong    = 2
	flagCommand = 4

	// ShortHeaderBytes is the size of the shortest header.
	ShortHeaderBytes = 2
	longHeaderBytes  = 9
)

// Header precedes the body of a frame.
type Header struct {
	More    bool // another frame of the same message follows
	Command bool
	Size    uint64 // of the body
}

// HeaderBytes returns the size of the header that begins with this byte.
func HeaderBytes(first byte) int {
	if first&flagLong != 0 {
		return longHeaderBytes
	}
	return ShortHeaderBytes
}

// ParseHeader decodes the header at the start of b.
func ParseHeader(b []byte) (Header, error) {
	if len(b) == 0 || len(b) < HeaderBytes(b[0]) {
		return Header{}, errors.New("a frame's header is incomplete")
	}
	flags := b[0]
	h := Header{More: flags&flagMore != 0, Command: flags&flagCommand != 0, Size: uint64(b[1])}
	if flags&flagLong != 0 {
		h.Size = binary.BigEndian.Uint64(b[1:])
	}
	hasReservedFlags := flags&^(flagMore|flagLong|flagCommand) != 0
	if hasReservedFlags || h.More && h.Command {
		return Header{}, fmt.Errorf("a frame has the invalid flags %#02x", flags)
	}
	if h.Size > math.MaxInt64 {
		return Header{}, fmt.Errorf("a frame has the invalid size %d", h.Size)
	}
	return h, nil
}

// Append appends the header to b.
func (h Header) Append(b []byte) []byte {
	var flags byte
	if h.More {
		flags |= flagMore
	}
	if h.Command {
		flags |= flagCommand
	}
	if h.Size <= math.MaxUint8 {
		return append(b, flags, byte(h.Size))
	}
	b = append(b, flags|flagLong)
	return binary.BigEndian.AppendUint64(b, h.Size)
}

// AppendMessage appends one message to b: the frames of its envelope, which may be none, and then its own.
func AppendMessage(b []byte, envelope, frames [][]byte) []byte {
	for _, frame := range envelope {
		b = Header{More: true, Size: uint64(len(frame))}.Append(b)
		b = append(b, frame...)
	}
	for i, frame := range frames {
		b = Header{More: i < len(frames)-1, Size: uint64(len(frame))}.Append(b)
		b = append(b, frame...)
	}
	return b
}

// CutFrame splits the first frame off b. The results point into b.
func CutFrame(b []byte) (h Header, body, rest []byte, err error) {
	h, err = ParseHeader(b)
	if err != nil {
		return h, nil, nil, err
	}
	rest = b[HeaderBytes(b[0]):]
	if h.Size > uint64(len(rest)) {
		return h, nil, nil, errors.New("a frame's body is incomplete")
	}
	return h, rest[:h.Size], rest[h.Size:], nil
}
