package progress

import (
	"encoding/binary"
	"strings"
)

// Named is the value of a writer whose name a user has chosen. Such an entry is Kept, so a release
// that does not know this value carries it along.
type Named struct {
	Owner, Name string // in clear; the key has only their hashes
	Position    string
	Claim       uint64 // the only token that may write, or 0
	// Refused counts the numbers that the writer has passed over, and LastRefused is the highest.
	Refused, LastRefused uint64
}

const (
	namedMagic = "weir-nm\x01" // its last byte is the version
	namedBytes = len(namedMagic) + 3*8 + 2*2
	// MaxNamedBytes limits the sum of the three strings.
	MaxNamedBytes = MaxValueBytes - namedBytes
)

// Encode returns n as the Value of an entry.
func (n *Named) Encode() string {
	b := append(make([]byte, 0, namedBytes), namedMagic...)
	b = binary.LittleEndian.AppendUint64(b, n.Claim)
	b = binary.LittleEndian.AppendUint64(b, n.Refused)
	b = binary.LittleEndian.AppendUint64(b, n.LastRefused)
	b = binary.LittleEndian.AppendUint16(b, uint16(len(n.Owner)))
	b = binary.LittleEndian.AppendUint16(b, uint16(len(n.Name)))
	return string(b) + n.Owner + n.Name + n.Position
}

// Named decodes e's value. If that is of another kind, it returns a zero Named and false.
func (e *Entry) Named() (Named, bool) {
	if len(e.Value) < namedBytes || !strings.HasPrefix(e.Value, namedMagic) {
		return Named{}, false
	}
	fixed, text := []byte(e.Value[len(namedMagic):namedBytes]), e.Value[namedBytes:]
	ownerEnd := int(binary.LittleEndian.Uint16(fixed[24:]))
	nameEnd := ownerEnd + int(binary.LittleEndian.Uint16(fixed[26:]))
	if nameEnd > len(text) {
		return Named{}, false
	}
	return Named{
		Owner: text[:ownerEnd], Name: text[ownerEnd:nameEnd], Position: text[nameEnd:],
		Claim:       binary.LittleEndian.Uint64(fixed),
		Refused:     binary.LittleEndian.Uint64(fixed[8:]),
		LastRefused: binary.LittleEndian.Uint64(fixed[16:]),
	}, true
}
