package segment

import (
	"encoding/binary"

	"github.com/weir-agent/weir/wab/record"
)

// A group's progress follows its last record. It is encoded like a record, with progressFlag in its
// first field and the complement of the last record's index in its checksum.
const progressFlag = 1 << 28

// MaxProgressBytes limits the progress of one group.
const MaxProgressBytes = record.MaxBytes

// AddProgress appends b to the group's progress, which this package does not interpret. It requires
// Header.Progress, and a group with at least one record.
func (g *Group) AddProgress(b []byte) { g.progress = append(g.progress, b...) }

// ProgressBytes returns the number of bytes passed to AddProgress.
func (g *Group) ProgressBytes() int { return len(g.progress) }

func (g *Group) appendProgress(dst []byte) []byte {
	if len(g.progress) == 0 {
		return dst
	}
	at := len(dst)
	dst = binary.LittleEndian.AppendUint32(dst, uint32(len(g.progress))|progressFlag)
	dst = append(append(dst, 0, 0, 0, 0), g.progress...)
	last := g.first + uint64(g.count) - 1
	binary.LittleEndian.PutUint32(dst[at+4:], recordSum(dst[at:], g.seed)^indexMask(g.seed, ^last))
	return dst
}

// isProgress reports whether the remaining bytes of the current group, at the start of b, are its
// progress. If b is too short to tell, it returns the length that it needs.
func (s *Scanner) isProgress(b []byte, remaining int64) (ok bool, need int64) {
	n := remaining - recordOverhead
	switch {
	case n < 1 || n > MaxProgressBytes:
		return false, 0
	case len(b) < recordOverhead:
		return false, recordOverhead
	case binary.LittleEndian.Uint32(b) != uint32(n)|progressFlag:
		return false, 0
	case int64(len(b)) < remaining:
		return false, remaining
	}
	return s.verifies(b[:remaining], ^s.last), 0
}

func (s *Scanner) foundProgress(b []byte) {
	if s.Progress != nil {
		s.Progress(b[recordOverhead:])
	}
}
