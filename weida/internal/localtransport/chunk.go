package localtransport

import (
	"encoding/binary"
	"errors"
	"io"
)

// Chunk kinds.
const (
	chunkPayload = 0x00
	chunkEnd     = 0x01
	chunkReset   = 0x02
)

const (
	payloadHeadBytes = 5
	resetBytes       = 9
	// maxChunkBytes limits outgoing payload chunks. Incoming chunks may have any length, because
	// they are never buffered whole.
	maxChunkBytes = 64 << 10
)

var errChunk = errors.New("localtransport: unknown chunk kind")

func resetChunk(code uint64) []byte {
	return binary.LittleEndian.AppendUint64([]byte{chunkReset}, code)
}

// readChunk reads a chunk header. n is the payload length or the reset code.
func readChunk(r io.Reader) (kind byte, n uint64, err error) {
	var buf [resetBytes]byte
	if _, err := io.ReadFull(r, buf[:1]); err != nil {
		return 0, 0, err
	}
	switch buf[0] {
	case chunkPayload:
		_, err = io.ReadFull(r, buf[1:payloadHeadBytes])
		n = uint64(binary.LittleEndian.Uint32(buf[1:]))
	case chunkEnd:
	case chunkReset:
		_, err = io.ReadFull(r, buf[1:])
		n = binary.LittleEndian.Uint64(buf[1:])
	default:
		err = errChunk
	}
	return buf[0], n, err
}

// writeChunk writes a payload chunk. It returns the number of bytes of p written, and whether the
// write failed mid-chunk.
func writeChunk(nc conn, p []byte) (n int, torn bool, err error) {
	head := binary.LittleEndian.AppendUint32([]byte{chunkPayload}, uint32(len(p)))
	sent, err := nc.writeBoth(head, p)
	return max(0, int(sent)-payloadHeadBytes), err != nil && sent > 0, err
}
