package wire

import "fmt"

// Kind is the kind of a frame (docs/weida/protocol.md, "Frames").
type Kind uint8

// Frame kinds. Kinds below 64 belong to the base protocol, and 7 is the first unassigned one.
// Higher kinds require a capability on both sides.
const (
	KindHello       Kind = 0
	KindData        Kind = 1
	KindError       Kind = 2
	KindSubscribe   Kind = 3
	KindUnsubscribe Kind = 4
	KindCredit      Kind = 5
	KindCursor      Kind = 6
	KindBatch       Kind = 64
)

// String returns the name, like "DATA", or the number.
func (k Kind) String() string {
	names := [...]string{"HELLO", "DATA", "ERROR", "SUBSCRIBE", "UNSUBSCRIBE", "CREDIT", "CURSOR"}
	if int(k) < len(names) {
		return names[k]
	}
	if k == KindBatch {
		return "BATCH"
	}
	return fmt.Sprintf("kind %d", uint8(k))
}

// Half identifies the stream half that a frame starts.
type Half uint8

// Stream halves.
const (
	// Uni is a one-way stream.
	Uni Half = iota
	// Initiating is the request half of an exchange, written by the side that opened it.
	Initiating
	// Reply is the other half of an exchange.
	Reply
)

// Allowed reports whether a frame of kind k may start h.
func (k Kind) Allowed(h Half) bool {
	switch h {
	case Uni:
		return k.known() && k != KindError
	case Initiating:
		return k == KindData
	case Reply:
		return k == KindData || k == KindError
	}
	return false
}

func (k Kind) known() bool { return k <= KindCursor || k == KindBatch }

// Preamble is the prefix of every frame.
type Preamble struct {
	Kind Kind
	// HeaderBytes is the length of the header that follows. It never exceeds the limit passed to
	// ParsePreamble.
	HeaderBytes int
}

// ParsePreamble parses the preamble at the start of b and returns it with its length, at most
// MaxPreambleBytes. It validates partial input, so one byte is enough to detect a bad magic byte.
// maxHeaderBytes is the receiver's header limit. It fails with ErrIncomplete, ErrBadMagic,
// ErrUnknownKind or ErrHeaderTooLarge.
func ParsePreamble(b []byte, maxHeaderBytes int) (p Preamble, n int, err error) {
	if len(b) > 0 && b[0] != magic {
		return Preamble{}, 0, ErrBadMagic
	}
	if len(b) > 1 && !Kind(b[1]).known() {
		return Preamble{}, 0, ErrUnknownKind
	}
	if len(b) < 3 {
		return Preamble{}, 0, ErrIncomplete
	}
	length, n, err := ParseVarint(b[2:])
	if err != nil {
		return Preamble{}, 0, err
	}
	if maxHeaderBytes < 0 || length > uint64(maxHeaderBytes) {
		return Preamble{}, 0, ErrHeaderTooLarge
	}
	return Preamble{Kind: Kind(b[1]), HeaderBytes: int(length)}, 2 + n, nil
}

// PreambleBytes returns the length of the preamble that starts with b or, if b is too short to
// tell, the number of bytes needed to find out. Reading up to that length never consumes header
// bytes.
func PreambleBytes(b []byte) int {
	const lengthAt = 2
	if len(b) <= lengthAt {
		return lengthAt + 1
	}
	return lengthAt + 1<<(b[lengthAt]>>varintLengthShift)
}

// beginFrame appends a preamble with a placeholder length and returns the header's offset.
func beginFrame(b []byte, k Kind) (out []byte, start int) {
	return append(b, magic, byte(k), 0), len(b) + 3
}

// endFrame fills in the length of the header at b[start:], shifting the header if the length needs
// more than one byte. It returns ErrHeaderTooLarge if the header exceeds maxHeaderBytes.
func endFrame(b []byte, start int, maxHeaderBytes uint64) ([]byte, error) {
	n := len(b) - start
	if uint64(n) > maxHeaderBytes {
		return nil, ErrHeaderTooLarge
	}
	var length [maxVarintBytes]byte
	l := appendVarint(length[:0], uint64(n))
	if more := len(l) - 1; more > 0 {
		b = append(b, l[:more]...) // grow b; these bytes are overwritten
		copy(b[start+more:], b[start:start+n])
	}
	copy(b[start-1:], l)
	return b, nil
}
