package segment

import (
	"bytes"
	"encoding/binary"
)

// Salvage extracts probable payloads from damaged bytes by following their length fields. b must
// start at a record or a group. After an invalid length, the remainder is returned as one payload.
// The results are unverified, and alias b.
func Salvage(b []byte) [][]byte {
	var out [][]byte
	for len(b) > recordOverhead {
		field := binary.LittleEndian.Uint32(b)
		if field == groupMagic && len(b) >= GroupHeaderBytes {
			b = b[GroupHeaderBytes:]
			continue
		}
		if n := RecordBytes(int(field ^ progressFlag)); field&progressFlag != 0 && n <= int64(len(b)) {
			b = b[n:]
			continue
		}
		n, ok := parseRecordLength(b, int64(len(b)))
		if !ok { // perhaps the gap before a group
			if gap := bytes.Index(b[1:min(len(b), SectorBytes+align)], []byte("Wgrp")); gap >= 0 {
				b = b[1+gap:]
				continue
			}
		}
		if !ok { // the length is damaged, but the rest may be the payload
			return append(out, b[recordOverhead:])
		}
		out = append(out, payloadOf(b, n))
		b = b[recordOverhead+n:]
	}
	return out
}
