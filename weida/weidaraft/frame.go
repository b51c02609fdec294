package weidaraft

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/raft"
)

// kind is the first byte of a frame (docs/weida/raft.md, "Wire format").
type kind uint8

const (
	kindError kind = iota
	kindAppendEntries
	kindRequestVote
	kindRequestPreVote
	kindInstallSnapshot
	kindTimeoutNow
)

const (
	preambleBytes    = 6 // the kind, and the lengths of the group's name and of the body
	maxGroupBytes    = 255
	maxResponseBytes = 4 << 10
)

var errMalformed = errors.New("malformed RPC")

func newRequest(k kind) (raft.WithRPCHeader, error) {
	switch k {
	case kindAppendEntries:
		return new(raft.AppendEntriesRequest), nil
	case kindRequestVote:
		return new(raft.RequestVoteRequest), nil
	case kindRequestPreVote:
		return new(raft.RequestPreVoteRequest), nil
	case kindInstallSnapshot:
		return new(raft.InstallSnapshotRequest), nil
	case kindTimeoutNow:
		return new(raft.TimeoutNowRequest), nil
	}
	return nil, fmt.Errorf("%w: unknown kind %d", errMalformed, k)
}

// head is the part of a frame before its body.
type head struct {
	kind      kind
	group     string // empty in a response
	bodyBytes int
}

func (h head) append(b []byte) []byte {
	b = append(b, byte(h.kind), byte(len(h.group)))
	b = binary.BigEndian.AppendUint32(b, uint32(h.bodyBytes))
	return append(b, h.group...)
}

// encodeFrame fails if the message's body exceeds limit.
func encodeFrame(k kind, group string, message any, limit int) ([]byte, error) {
	headBytes := preambleBytes + len(group)
	e := &encoder{out: make([]byte, headBytes, headBytes+sizeHint(message))}
	if err := visit(e, message); err != nil {
		return nil, err
	}
	h := head{kind: k, group: group, bodyBytes: len(e.out) - headBytes}
	if h.bodyBytes > limit {
		return nil, tooLarge(int64(h.bodyBytes), limit)
	}
	h.append(e.out[:0]) // into the space before the body
	return e.out, nil
}

func errorFrame(err error) []byte {
	text := err.Error()
	text = text[:min(len(text), maxResponseBytes)]
	return append(head{kind: kindError, bodyBytes: len(text)}.append(nil), text...)
}

func tooLarge(size int64, limit int) error {
	return fmt.Errorf("the RPC has %d bytes, and the limit is %d; see Options.MaxRPCBytes", size, limit)
}

// readHead fails as soon as the preamble declares a body above limit.
func readHead(r io.Reader, limit int) (head, error) {
	preamble, err := readBytes(r, preambleBytes)
	if err != nil {
		return head{}, err
	}
	size := int64(binary.BigEndian.Uint32(preamble[2:]))
	if size > int64(limit) {
		return head{}, tooLarge(size, limit)
	}
	group, err := readBytes(r, int(preamble[1]))
	return head{kind: kind(preamble[0]), group: string(group), bodyBytes: int(size)}, err
}

func readBytes(r io.Reader, n int) ([]byte, error) {
	b := make([]byte, n)
	_, err := io.ReadFull(r, b)
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return nil, fmt.Errorf("%w: the stream ends inside the frame", errMalformed)
	}
	return b, err
}

// readEnd checks that nothing follows the frame. Reading to the end also releases the stream.
func readEnd(r io.Reader) error {
	_, err := io.ReadFull(r, make([]byte, 1))
	switch {
	case err == nil:
		return fmt.Errorf("%w: data follows the frame", errMalformed)
	case errors.Is(err, io.EOF):
		return nil
	}
	return err
}
