package cursorfile

import (
	"encoding/binary"

	"github.com/weir-agent/weir/internal/storage/lineage"
)

// Version 4 of a slot continues, after any ranges and routes, with the lineage. A reader that knows only an earlier
// version ignores it. The checksum covers the generation, so the lineage does not outlive that reader's next save.
//
//	0  1  version: 4
//	1  2  length of the lineage in bytes
//	3  .. the lineage; see lineage.Append
//	.  4  CRC-32C as for the routes
const lineageVersion = 4

// encodeLineage returns l for the slot that begins with fields. It leaves out as much of the past as it must, and
// can, to take no more than room bytes.
func encodeLineage(fields []byte, l lineage.Lineage, room int) []byte {
	if !lineage.Known(l) {
		return nil
	}
	b := lineage.Append([]byte{lineageVersion, 0, 0}, l, room-rangesHeader-4)
	binary.LittleEndian.PutUint16(b[1:], uint16(len(b)-rangesHeader))
	return binary.LittleEndian.AppendUint32(b, routesChecksum(fields, b))
}

// parseLineage returns the lineage in rest, which follows fields and their checksum. It returns the zero value if the
// lineage is missing or damaged.
func parseLineage(fields, rest []byte) lineage.Lineage {
	body, found := findSection(fields, rest, lineageVersion)
	if !found {
		return lineage.Lineage{}
	}
	return lineage.Parse(body)
}

// findSection returns the body of the intact section of that version in rest, which follows fields and their checksum.
func findSection(fields, rest []byte, version byte) (body []byte, found bool) {
	for len(rest) >= rangesHeader && rest[0] != 0 {
		end := rangesHeader + int(binary.LittleEndian.Uint16(rest[1:]))
		if len(rest) < end+4 {
			break
		}
		intact := binary.LittleEndian.Uint32(rest[end:]) == routesChecksum(fields, rest[:end])
		if rest[0] == version && intact {
			return rest[rangesHeader:end], true
		}
		rest = rest[end+4:]
	}
	return nil, false
}
