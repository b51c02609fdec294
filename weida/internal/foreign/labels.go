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
	// CheckHeader ties the id to the body, because services copy headers to the messages that they derive.
	CheckHeader = "weida-record-check"
)

// MaxLabelBytes is the maximum length of a weida topic or content type.
const MaxLabelBytes = 256

// BodyID returns an id that differs for each body that is sent under id.
func BodyID(id [32]byte, body []byte) [32]byte {
	h := sha256.New()
	h.Write(id[:])
	h.Write(body)
	return [32]byte(h.Sum(nil))
}

// Check returns the value of CheckHeader.
func Check(id [32]byte, body []byte) string {
	digest := BodyID(id, body)
	return hex.EncodeToString(digest[:])
}

// ID returns the id of an incoming message. If carried is a valid id in hex, the message keeps it only if check
// shows that it belongs to this body. Otherwise the id is derived from the body, with carried or else with origin.
// It is zero if there is neither.
func ID(carried, check string, body []byte, origin ...string) [32]byte {
	if id, err := hex.DecodeString(carried); err == nil && len(id) == sha256.Size {
		derived := BodyID([32]byte(id), body)
		if check == hex.EncodeToString(derived[:]) {
			return [32]byte(id)
		}
		return derived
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
