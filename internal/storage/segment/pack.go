package segment

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/klauspost/compress/zstd"
)

// A packed group is compressed, encrypted, or both. The body after its group header is:
//
//	0  4  checksum of the rest of the body              12  4  length of the records
//	4  2  flags: 1 compressed, 2 encrypted              16  4  random part of the AEAD's nonce
//	6  2  0                                             20  4  0
//	8  4  key id; 0 if not encrypted                    24 ..  the packed records
const (
	packedMagic  = 0x6b617057 // "Wpak"
	packedHeader = 24
	flagZstd     = 1
	flagAES      = 2
	// tagBytes is the size of the AEAD's authentication tag.
	tagBytes = 16
	// packedOverhead is the most that packing adds to a group.
	packedOverhead = packedHeader + tagBytes
	// minCompressBytes is the smallest body that is compressed. Smaller ones take longer to
	// compress than to write.
	minCompressBytes = 4 << 10

	// KeyBytes is the length of a key.
	KeyBytes = 32
)

// Codec packs and unpacks groups. With a nil Codec, groups are written plain and only unencrypted
// groups can be read. It is safe for concurrent use.
type Codec struct {
	keys     atomic.Pointer[[]groupKey] // replaced, never modified
	encrypts bool                       // with the first key
	encoder  encoder                    // nil: groups are not compressed
	decoder  *zstd.Decoder

	mu      sync.Mutex
	missing map[uint32]time.Time // when each key was first needed in vain; guarded by mu
}

// encoder is a *zstd.Encoder. The interface keeps its code out of programs that only read compressed groups.
type encoder interface{ EncodeAll(src, dst []byte) []byte }

type groupKey struct {
	id     uint32
	secret []byte
}

// NewCodec returns a codec that optionally compresses. If keys are given, it encrypts with the
// first and decrypts with any of them. Each key must be KeyBytes random bytes.
func NewCodec(compress bool, keys ...[]byte) (*Codec, error) {
	c, err := newPlainCodec()
	c.encrypts = len(keys) > 0
	if err == nil && compress {
		// The group has its own checksum.
		c.encoder, err = zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderCRC(false),
			zstd.WithEncoderConcurrency(1))
	}
	if err != nil {
		return nil, fmt.Errorf("segment: zstd: %w", err)
	}
	if err := c.AddKeys(keys...); err != nil {
		return nil, err
	}
	return c, nil
}

// newPlainCodec is NewCodec(false), without a reference to the encoder.
func newPlainCodec() (c *Codec, err error) {
	c = &Codec{missing: map[uint32]time.Time{}}
	c.decoder, err = zstd.NewReader(nil, zstd.WithDecoderMaxMemory(MaxGroupBytes), zstd.WithDecoderConcurrency(1))
	return c, err
}

// AddKeys puts keys ahead of those that c has, which still decrypt. If c was made with keys, the
// first one encrypts from here on. A codec that was made without keys never encrypts.
func (c *Codec) AddKeys(keys ...[]byte) error {
	var ring []groupKey
	for i, k := range keys {
		if len(k) != KeyBytes {
			return fmt.Errorf("segment: key %d has %d bytes: it must have %d", i+1, len(k), KeyBytes)
		}
		ring = append(ring, groupKey{KeyID(k), k})
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, k := range ring {
		delete(c.missing, k.id)
	}
	for _, old := range c.ring() {
		if !slices.ContainsFunc(ring, func(k groupKey) bool { return k.id == old.id }) {
			ring = append(ring, old)
		}
	}
	c.keys.Store(&ring)
	return nil
}

func (c *Codec) ring() []groupKey {
	if ring := c.keys.Load(); ring != nil {
		return *ring
	}
	return nil
}

// Missing returns the ids of the keys that a group needed and c does not have, each with the time
// when it was first needed.
func (c *Codec) Missing() map[uint32]time.Time {
	if c == nil {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.missing)
}

// KeyID identifies a key without revealing it. It is never 0.
func KeyID(secret []byte) uint32 {
	sum := sha256.Sum256(append([]byte("weir key id\x00"), secret...))
	return binary.LittleEndian.Uint32(sum[:]) | 1
}

// Packs reports whether c compresses or encrypts.
func (c *Codec) Packs() bool { return c != nil && (c.encoder != nil || c.encrypts) }

// aead returns the cipher for the groups of one segment: no two segments share a key.
func (k groupKey) aead(nonce uint64) cipher.AEAD {
	secret, err := hkdf.Key(sha256.New, k.secret, binary.LittleEndian.AppendUint64(nil, nonce), "weir segment",
		KeyBytes)
	var block cipher.Block
	if err == nil {
		block, err = aes.NewCipher(secret)
	}
	var aead cipher.AEAD
	if err == nil {
		aead, err = cipher.NewGCM(block)
	}
	if err != nil {
		panic(err) // unreachable: NewCodec checks the key length
	}
	return aead
}

// aeadNonce returns a nonce that is unique within a segment, because no offset is written twice.
// The random part protects clones of a running machine, which write different records at the same
// offset.
func aeadNonce(random []byte, off int64) []byte {
	return binary.LittleEndian.AppendUint64(append([]byte(nil), random...), uint64(off))
}

// pack packs a sealed plain group for file offset off. It returns plain unchanged if encryption is
// off and compression saves nothing.
func (c *Codec) pack(plain []byte, nonce uint64, seed uint32, off int64) []byte {
	size := int(binary.LittleEndian.Uint32(plain[48:]))
	count := binary.LittleEndian.Uint32(plain[52:])
	records := plain[GroupHeaderBytes : GroupHeaderBytes+size]
	out := make([]byte, GroupHeaderBytes+packedHeader, GroupHeaderBytes+packedOverhead+size+align)
	copy(out, plain[:GroupHeaderBytes])
	flags := uint16(0)
	if c.encoder != nil && size >= minCompressBytes && count > 1 {
		if out = c.encoder.EncodeAll(records, out); len(out)-GroupHeaderBytes-packedHeader < size {
			flags |= flagZstd
		} else {
			out = out[:GroupHeaderBytes+packedHeader]
		}
	}
	if flags == 0 {
		if !c.encrypts {
			return plain
		}
		out = append(out, records...)
	}
	binary.LittleEndian.PutUint32(out[0:], packedMagic)
	ext := out[GroupHeaderBytes:]
	binary.LittleEndian.PutUint32(ext[12:], uint32(size))
	body := len(ext)
	var key groupKey
	if c.encrypts {
		key = c.ring()[0]
		flags |= flagAES
		binary.LittleEndian.PutUint32(ext[8:], key.id)
		rand.Read(ext[16:20])
		body += tagBytes
	}
	binary.LittleEndian.PutUint16(ext[4:], flags)
	binary.LittleEndian.PutUint32(out[48:], uint32(body))
	if flags&flagAES != 0 {
		data := out[GroupHeaderBytes+packedHeader:]
		out = append(out, make([]byte, tagBytes)...)
		key.aead(nonce).Seal(data[:0], aeadNonce(ext[16:20], off), data, additionalData(out))
	}
	ext = out[GroupHeaderBytes:]
	binary.LittleEndian.PutUint32(ext, checksum(seed, ext[4:]))
	binary.LittleEndian.PutUint32(out[4:], checksum(seed, out[8:GroupHeaderBytes]))
	for len(out)%align != 0 {
		out = append(out, 0)
	}
	return out
}

// additionalData returns the AEAD's additional data: both headers, without their checksums.
func additionalData(group []byte) []byte {
	all := append([]byte(nil), group[8:GroupHeaderBytes]...)
	return append(all, group[GroupHeaderBytes+4:GroupHeaderBytes+packedHeader]...)
}

var errUnpack = errors.New("a packed group is corrupt")

// MissingKeyError means that a group's encryption key is not configured. The group may be intact.
type MissingKeyError struct{ ID uint32 }

func (e *MissingKeyError) Error() string {
	return fmt.Sprintf("it is encrypted with the key %08x, which is not configured", e.ID)
}

// unpack appends the records of b, the packed group at file offset off, to dst.
func (c *Codec) unpack(dst, b []byte, nonce uint64, seed uint32, off int64) ([]byte, error) {
	ext := b[GroupHeaderBytes:][:binary.LittleEndian.Uint32(b[48:])]
	size := int(binary.LittleEndian.Uint32(ext[12:]))
	if binary.LittleEndian.Uint32(ext) != checksum(seed, ext[4:]) || uint(size) > MaxGroupBytes {
		return nil, errUnpack
	}
	flags, data := binary.LittleEndian.Uint16(ext[4:]), ext[packedHeader:]
	if flags&flagAES != 0 {
		id := binary.LittleEndian.Uint32(ext[8:])
		key, ok := c.key(id)
		if !ok {
			return nil, &MissingKeyError{id}
		}
		var err error
		if data, err = key.aead(nonce).Open(nil, aeadNonce(ext[16:20], off), data, additionalData(b)); err != nil {
			return nil, errUnpack
		}
	}
	if flags&flagZstd != 0 {
		var err error
		if dst, err = c.decoder.DecodeAll(data, dst); err != nil {
			return nil, errUnpack
		}
	} else {
		dst = append(dst, data...)
	}
	if len(dst) != size {
		return nil, errUnpack
	}
	return dst, nil
}

// maxMissing limits the ids that Missing reports.
const maxMissing = 64

// key returns the key with that id, or notes that it is missing.
func (c *Codec) key(id uint32) (groupKey, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, k := range c.ring() {
		if k.id == id {
			return k, true
		}
	}
	if _, known := c.missing[id]; !known && c.missing != nil && len(c.missing) < maxMissing {
		c.missing[id] = time.Now()
	}
	return groupKey{}, false
}
