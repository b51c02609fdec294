package handoff

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/weir-agent/weir/engine/datadir"
	"github.com/weir-agent/weir/internal/format/uplink"
	"github.com/weir-agent/weir/internal/storage/segment"
)

// This file has the format of an object (docs/spec/format.md, "The object format").

const (
	magic   = "weirhand"
	version = 2
	// marksSince is the first version that has marks.
	marksSince = 2

	versionAt     = len(magic)
	keyIDAt       = versionAt + 4
	headerBytes   = keyIDAt + 4
	saltBytes     = 32
	sizesBytes    = 8
	checksumBytes = 4

	// maxObjectBytes is more than the largest batch needs.
	maxObjectBytes = 18 << 20
)

// errForAnotherWeir is wrapped by the errors about an intact object, which another weir may be able to read.
var errForAnotherWeir = errors.New("this weir cannot read it")

// These are the cases of errForAnotherWeir that an object itself shows. The version or the key follows the text.
var (
	errLaterVersion = fmt.Errorf("%w: it has version", errForAnotherWeir)
	errMissingKey   = fmt.Errorf("%w: it needs the key", errForAnotherWeir)
)

// codec writes and reads objects. It is safe for concurrent use.
type codec struct {
	keys    func() [][]byte
	batches uplink.Codec
}

// keyID returns the id of the key that encrypts new objects, or 0 if none does.
func (c *codec) keyID() uint32 { return firstKeyID(c.keys()) }

func firstKeyID(keys [][]byte) uint32 {
	if len(keys) == 0 {
		return 0
	}
	return segment.KeyID(keys[0])
}

// keyIDOf returns the id of the key that a valid object needs, or 0.
func keyIDOf(object []byte) uint32 { return binary.LittleEndian.Uint32(object[keyIDAt:]) }

// fitting returns how many of the first records fit into one object. Any single record does.
func fitting(records []uplink.Record) int {
	// In a batch, a record takes no more than its envelope, its payload and a few numbers.
	const numbersBytes = 3 * binary.MaxVarintLen64
	var envelopes uplink.Envelopes
	size := 0
	for i := range records {
		size += envelopes.Size(&records[i]) + len(records[i].Payload) + numbersBytes
		if size > uplink.MaxBytes || i == objectRecords {
			return i
		}
	}
	return len(records)
}

// encode returns an object. The records must fit into one.
func (c *codec) encode(records []uplink.Record, marks letterMarks) []byte {
	sizes, batch := c.batches.Encode(records)
	content := make([]byte, 0, sizesBytes+len(batch))
	content = binary.LittleEndian.AppendUint32(content, uint32(sizes.Records))
	content = binary.LittleEndian.AppendUint32(content, uint32(sizes.Bytes))
	content = appendMarks(content, marks, len(records))
	content = append(content, batch...)

	keys := c.keys()
	object := binary.LittleEndian.AppendUint32([]byte(magic), version)
	object = binary.LittleEndian.AppendUint32(object, firstKeyID(keys))
	if len(keys) == 0 {
		return appendChecksum(append(object, content...))
	}
	salt := make([]byte, saltBytes)
	rand.Read(salt)
	aead, nonce := cipherFor(keys[0], salt)
	return appendChecksum(aead.Seal(slices.Concat(object, salt), nonce, content, object))
}

func appendChecksum(b []byte) []byte { return binary.LittleEndian.AppendUint32(b, checksumOf(b)) }

func checksumOf(b []byte) uint32 { return crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)) }

// cipherFor derives a key that encrypts one object only, so the nonce can be zero.
func cipherFor(key, salt []byte) (_ cipher.AEAD, nonce []byte) {
	// None of these calls can fail, because the sizes are fixed.
	derived, _ := hkdf.Key(sha256.New, key, salt, "weir handoff object", 32)
	block, _ := aes.NewCipher(derived)
	aead, _ := cipher.NewGCM(block)
	return aead, make([]byte, aead.NonceSize())
}

// decode returns the records and the marks of an object whose name announces that many records, or an error that says
// why it cannot.
func (c *codec) decode(object []byte, count int) ([]uplink.Record, letterMarks, error) {
	content, err := c.open(object)
	if err != nil {
		return nil, nil, err
	}
	if len(content) < sizesBytes {
		return nil, nil, errors.New("it is damaged: it ends too early")
	}
	records := binary.LittleEndian.Uint32(content)
	size := binary.LittleEndian.Uint32(content[4:])
	if int64(records) != int64(count) {
		return nil, nil, fmt.Errorf("it has %d records, and its name says %d", records, count)
	}
	if size > uplink.MaxBytes {
		return nil, nil, fmt.Errorf("it expands to %d bytes, and the limit is %d", size, uplink.MaxBytes)
	}
	batch := content[sizesBytes:]
	var marks letterMarks
	if versionOf(object) >= marksSince {
		if marks, batch, err = cutMarks(batch, count); err != nil {
			return nil, nil, err
		}
	}
	decoded, _, err := c.batches.Decode(uplink.Header{Records: count, Bytes: int(size)}, batch)
	return decoded, marks, err
}

func versionOf(object []byte) uint32 { return binary.LittleEndian.Uint32(object[versionAt:]) }

// open verifies an object, and returns its content without the encryption.
func (c *codec) open(object []byte) ([]byte, error) {
	if !bytes.HasPrefix(object, []byte(magic)) {
		return nil, errors.New("it is not an object of weir's hand-off")
	}
	if len(object) < headerBytes+checksumBytes {
		return nil, errors.New("it is damaged: it ends too early")
	}
	found := versionOf(object)
	if found > version {
		return nil, fmt.Errorf("%w %d, and this release reads up to version %d", errLaterVersion, found, version)
	}
	if len(object) > maxObjectBytes {
		return nil, errTooLarge
	}
	end := len(object) - checksumBytes
	if found == 0 || checksumOf(object[:end]) != binary.LittleEndian.Uint32(object[end:]) {
		return nil, errors.New("it is damaged: its checksum does not match")
	}
	header := object[:headerBytes]
	body := object[headerBytes:end]
	id := keyIDOf(object)
	if id == 0 {
		return body, nil
	}
	keys := c.keys()
	i := slices.IndexFunc(keys, func(key []byte) bool { return segment.KeyID(key) == id })
	if i < 0 {
		return nil, fmt.Errorf("%w %s", errMissingKey, datadir.KeyName(id))
	}
	if len(body) < saltBytes {
		return nil, errors.New("it is damaged: it ends too early")
	}
	aead, nonce := cipherFor(keys[i], body[:saltBytes])
	content, err := aead.Open(nil, nonce, body[saltBytes:], header)
	if err != nil {
		return nil, errors.New("it was changed after it was encrypted")
	}
	return content, nil
}

var errTooLarge = fmt.Errorf("it is larger than the limit of %d MiB", maxObjectBytes>>20)
