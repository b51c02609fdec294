// Package progress keeps how far each writer of a log has got, in memory and in files that outlive
// the segments. wab/README.md, "Progress", has the model and the format.
package progress

import "encoding/binary"

// Key identifies a writer. Both parts are hashes, so its size does not depend on the names.
type Key struct {
	Owner uint64
	Name  [16]byte
}

// Life says when an entry is forgotten.
type Life uint8

const (
	// Expiring entries are forgotten when they are idle, or when there are too many.
	Expiring Life = iota
	// Kept entries stay until they are replaced. Those with a Named value have a limit of their own.
	Kept
	// Forgotten entries only cancel an older one.
	Forgotten
)

// Entry is a writer's progress at one moment.
type Entry struct {
	Key
	Number uint64 // of its last record
	Token  uint64 // of the instance that wrote that record
	Stamp  int64  // Unix nanoseconds, unique within the log; of two entries for a key, the later wins
	Value  string
	Life   Life
}

const (
	fixedBytes = 51
	// MaxValueBytes limits Entry.Value.
	MaxValueBytes = 8 << 10
)

// Bytes returns the length of e's encoding.
func (e *Entry) Bytes() int { return fixedBytes + len(e.Value) }

// Append appends the encoding of e to dst.
func (e *Entry) Append(dst []byte) []byte {
	dst = append(binary.LittleEndian.AppendUint64(dst, e.Owner), e.Name[:]...)
	dst = binary.LittleEndian.AppendUint64(dst, e.Number)
	dst = binary.LittleEndian.AppendUint64(dst, e.Token)
	dst = binary.LittleEndian.AppendUint64(dst, uint64(e.Stamp))
	dst = binary.LittleEndian.AppendUint16(append(dst, byte(e.Life)), uint16(len(e.Value)))
	return append(dst, e.Value...)
}

// Parse calls found for each entry in b, and reports whether b held nothing else.
func Parse(b []byte, found func(Entry)) bool {
	for len(b) >= fixedBytes {
		end := fixedBytes + int(binary.LittleEndian.Uint16(b[49:]))
		if end > len(b) || Life(b[48]) > Forgotten {
			return false
		}
		found(Entry{
			Key:    Key{Owner: binary.LittleEndian.Uint64(b), Name: [16]byte(b[8:24])},
			Number: binary.LittleEndian.Uint64(b[24:]), Token: binary.LittleEndian.Uint64(b[32:]),
			Stamp: int64(binary.LittleEndian.Uint64(b[40:])), Life: Life(b[48]), Value: string(b[fixedBytes:end]),
		})
		b = b[end:]
	}
	return len(b) == 0
}
