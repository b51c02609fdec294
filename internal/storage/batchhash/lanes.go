package batchhash

import (
	"crypto/sha256"
	"encoding/binary"
)

const (
	maxLanes = 16
	// pieceBytes is how much of a message is in its lane at a time. All lanes together fit the first-level cache.
	pieceBytes = 16 * sha256.BlockSize
	// laneBytes has room for the padding after a whole piece.
	laneBytes = pieceBytes + sha256.BlockSize

	// initialDigest is from FIPS 180-4, section 5.3.3.
	initialDigest = "\x6a\x09\xe6\x67\xbb\x67\xae\x85\x3c\x6e\xf3\x72\xa5\x4f\xf5\x3a" +
		"\x51\x0e\x52\x7f\x9b\x05\x68\x8c\x1f\x83\xd9\xab\x5b\xe0\xcd\x19"
)

// lanes feeds messages to a kernel. They are copied, which costs little beside the hashing, and means that the
// assembly touches no memory of the caller.
type lanes struct {
	data    [maxLanes][laneBytes]byte
	digests [maxLanes][sha256.Size]byte
	offsets [maxLanes]int // in data, of each lane's next block
}

// progress is how far a lane has come with its message.
type progress struct {
	*message     // nil in an idle lane
	copied   int // bytes of the message
	blocks   int // copied, but not yet hashed
}

// hash writes the digests of the messages. A lane takes the next one as soon as it is free.
func (l *lanes) hash(k kernel, messages []message) {
	var all [maxLanes]progress
	lanes := all[:k.lanes]
	for unfinished := len(messages); unfinished > 0; {
		blocks := laneBytes / sha256.BlockSize
		for i := range lanes {
			p := &lanes[i]
			if p.message == nil && len(messages) > 0 {
				*p = progress{message: &messages[0]}
				messages = messages[1:]
				copy(l.digests[i][:], initialDigest)
			}
			if p.message == nil {
				l.offsets[i] = 0 // an idle lane runs too, so it must stay within data
				continue
			}
			if p.blocks == 0 {
				p.copyPiece(&l.data[i])
				l.offsets[i] = i * laneBytes
			}
			blocks = min(blocks, p.blocks)
		}
		k.run(&l.digests, &l.data[0][0], &l.offsets, blocks)
		for i := range lanes {
			p := &lanes[i]
			if p.message == nil {
				continue
			}
			l.offsets[i] += blocks * sha256.BlockSize
			p.blocks -= blocks
			if p.blocks == 0 && p.copied == p.size() {
				*p.digest = l.digests[i]
				p.message = nil
				unfinished--
			}
		}
	}
}

// copyPiece puts the next piece of the message into its lane, with the padding if it is the last.
func (p *progress) copyPiece(lane *[laneBytes]byte) {
	ofHead := min(p.copied, len(p.head))
	n := copy(lane[:pieceBytes], p.head[ofHead:])
	n += copy(lane[n:pieceBytes], p.body[p.copied-ofHead:])
	p.copied += n
	if p.copied < p.size() {
		p.blocks = pieceBytes / sha256.BlockSize
		return
	}
	const lengthBytes = 8
	p.blocks = (n+lengthBytes)/sha256.BlockSize + 1
	padding := lane[n : p.blocks*sha256.BlockSize]
	clear(padding)
	padding[0] = 0x80
	binary.BigEndian.PutUint64(padding[len(padding)-lengthBytes:], 8*uint64(p.copied))
}
