package handoff

import (
	"encoding/binary"
	"errors"
	"math"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/engine/tracking"
)

// This file has the marks by which an object says that a record is dead or parked (docs/spec/format.md, "The
// object format"). A letter that only waits for other records has no mark, because the order of the log restores that.

// letterMarks has the marks of an object, by the indexes of their records. Their fate is Parked or Rejected.
type letterMarks map[int]tracking.Past

// markOf describes a letter that is dead or parked.
func markOf(l *deadletter.Letter) tracking.Past {
	mark := tracking.Past{Fate: tracking.Parked, Reason: l.Reason, Status: l.Status}
	if l.Kind() == deadletter.Dead {
		mark.Fate = tracking.Rejected
	}
	return mark
}

// storedMark is the fixed part of a mark, which its reason follows.
type storedMark struct {
	Index       uint16
	State       uint8
	Status      uint16
	ReasonBytes uint16
}

// The values of storedMark.State.
const (
	storedDead   = 1
	storedParked = 2
)

const (
	// sameReason in the place of a length repeats the reason of the previous mark.
	sameReason     = math.MaxUint16
	maxReasonBytes = 1 << 10
	// maxReasonsBytes keeps the largest object below maxObjectBytes. Further reasons are left out.
	maxReasonsBytes = 512 << 10
)

var errInvalidMarks = errors.New("it is damaged: its marks are invalid")

// appendMarks appends the number of marks, and the marks of an object with that many records.
func appendMarks(b []byte, marks letterMarks, records int) []byte {
	b = binary.LittleEndian.AppendUint32(b, uint32(len(marks)))
	previous := ""
	room := maxReasonsBytes
	for i := range records {
		mark, isMarked := marks[i]
		if !isMarked {
			continue
		}
		fixed := storedMark{Index: uint16(i), State: storedParked, Status: uint16(mark.Status), ReasonBytes: sameReason}
		if mark.Fate == tracking.Rejected {
			fixed.State = storedDead
		}
		text := ""
		if reason := mark.Reason[:min(len(mark.Reason), maxReasonBytes)]; reason != previous {
			if len(reason) <= room {
				text = reason
			}
			room -= len(text)
			previous = text
			fixed.ReasonBytes = uint16(len(text))
		}
		b, _ = binary.Append(b, binary.LittleEndian, fixed) // Its size is fixed.
		b = append(b, text...)
	}
	return b
}

// cutMarks reads what appendMarks has written, and returns the bytes after that.
func cutMarks(b []byte, records int) (marks letterMarks, rest []byte, err error) {
	var count uint32
	n, err := binary.Decode(b, binary.LittleEndian, &count)
	if err != nil {
		return nil, nil, errInvalidMarks
	}
	b = b[n:]
	marks = letterMarks{}
	reason := ""
	lowest := 0
	for range count {
		var fixed storedMark
		n, err := binary.Decode(b, binary.LittleEndian, &fixed)
		index := int(fixed.Index)
		hasState := fixed.State == storedDead || fixed.State == storedParked
		if err != nil || !hasState || index < lowest || index >= records {
			return nil, nil, errInvalidMarks
		}
		b = b[n:]
		if length := int(fixed.ReasonBytes); length != sameReason {
			if length > min(len(b), maxReasonBytes) {
				return nil, nil, errInvalidMarks
			}
			reason = string(b[:length])
			b = b[length:]
		}
		mark := tracking.Past{Fate: tracking.Parked, Reason: reason, Status: int(fixed.Status)}
		if fixed.State == storedDead {
			mark.Fate = tracking.Rejected
		}
		marks[index] = mark
		lowest = index + 1
	}
	return marks, b, nil
}
