package segment

import "encoding/binary"

// Salvage extracts probable payloads from damaged bytes by following their length fields. b must
// start at a record or a group. After an invalid length, the remainder is returned as one payload.
// The results are unverified, and alias b.
func Salvage(b []byte) [][]byte {
	if len(b) >= GroupHeaderBytes && binary.LittleEndian.Uint32(b) == groupMagic {
		b = b[GroupHeaderBytes:]
	}
	var out [][]byte
	for len(b) > recordOverhead {
		n, ok := parseRecordLength(b, int64(len(b)))
		if !ok { // the length is damaged, but the rest may be the payload
			return append(out, b[recordOverhead:])
		}
		out = append(out, b[recordOverhead:recordOverhead+n])
		b = b[recordOverhead+n:]
	}
	return out
}
