package mux

import (
	"bufio"
	"errors"
	"fmt"
	"io"

	"github.com/weir-agent/weir/weida/transport"
	"github.com/weir-agent/weir/weida/wire"
)

// frameType is the first byte of a frame (docs/weida/protocol.md, "Web frames").
type frameType byte

const (
	frameOpen frameType = iota
	frameData
	frameLast
	frameReset
	frameStop
	frameWindow
	frameTotal
	frameStreams
	framePing
	framePong
	frameClose
	frameReceipt
)

const (
	// maxDataBytes limits the bytes of one DATA or LAST frame.
	maxDataBytes = 16 << 10
	// MaxTokenBytes limits the token of an OPEN frame.
	MaxTokenBytes = 512
)

// frame is a type and two numbers. If the type carries bytes, b is their length.
type frame struct {
	typ   frameType
	a, b  uint64
	bytes []byte
}

// violation is an error by the peer.
type violation string

func (v violation) Error() string { return string(v) }

func isViolation(err error) bool {
	_, is := errors.AsType[violation](err)
	return is
}

// maxBytes returns how many bytes a frame of this type may carry.
func (t frameType) maxBytes() (n uint64, carries bool) {
	switch t {
	case frameOpen:
		return MaxTokenBytes, true
	case frameData, frameLast:
		return maxDataBytes, true
	case frameClose:
		return transport.MaxCloseText, true
	}
	return 0, false
}

func withBytes(t frameType, a uint64, bytes string) frame {
	return frame{t, a, uint64(len(bytes)), []byte(bytes)}
}

// appendTo appends the frame. A number that is too large for the wire becomes the largest that fits.
func (f frame) appendTo(b []byte) []byte {
	b, _ = wire.AppendVarint(append(b, byte(f.typ)), min(f.a, wire.MaxVarint))
	b, _ = wire.AppendVarint(b, min(f.b, wire.MaxVarint))
	return append(b, f.bytes...)
}

// readFrame reads one frame. It checks the length before it allocates.
func readFrame(r *bufio.Reader) (f frame, err error) {
	t, err := r.ReadByte()
	if err != nil {
		return f, err
	}
	if f.typ = frameType(t); f.typ > frameReceipt {
		return f, violation(fmt.Sprintf("unknown web frame type %d", t))
	}
	if f.a, err = readVarint(r); err != nil {
		return f, err
	}
	if f.b, err = readVarint(r); err != nil {
		return f, err
	}
	limit, carries := f.typ.maxBytes()
	if !carries {
		return f, nil
	}
	if f.b > limit {
		return f, violation(fmt.Sprintf("a web frame of type %d has %d bytes; the limit is %d", t, f.b, limit))
	}
	f.bytes = make([]byte, f.b)
	_, err = io.ReadFull(r, f.bytes)
	return f, err
}

func readVarint(r *bufio.Reader) (uint64, error) {
	first, err := r.ReadByte()
	v := uint64(first & 0x3f)
	for more := 1<<(first>>6) - 1; more > 0 && err == nil; more-- {
		var next byte
		next, err = r.ReadByte()
		v = v<<8 | uint64(next)
	}
	return v, err
}
