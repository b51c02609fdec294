package foreign

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"unicode/utf8"
)

// The headers that carry a message's id and topic through another system.
const (
	IDHeader    = "weida-record-id"
	TopicHeader = "weida-topic"
)

// MaxLabelBytes is the maximum length of a weida topic or content type.
const MaxLabelBytes = 256

// ID returns carried if it is a valid id in hex. Otherwise it derives the id from origin and the body,
// or returns zero if there is no origin.
func ID(carried string, body []byte, origin ...string) [32]byte {
	if id, err := hex.DecodeString(carried); err == nil && len(id) == sha256.Size {
		return [32]byte(id)
	}
	if len(origin) == 0 {
		return [32]byte{}
	}
	h := sha256.New()
	for _, part := range append(origin, string(body)) {
		h.Write(binary.AppendUvarint(nil, uint64(len(part)))) // makes the encoding unambiguous
		h.Write([]byte(part))
	}
	return [32]byte(h.Sum(nil))
}

// Label returns the first candidate that is not empty and is valid as a topic or a content type.
func Label(candidates ...string) string {
	for _, c := range candidates {
		if c != "" && len(c) <= MaxLabelBytes && utf8.ValidString(c) {
			return c
		}
	}
	return ""
}
