package segfile

import (
	"fmt"
	"strings"
	"time"

	"github.com/weir-agent/weir/internal/storage/segment"
)

// Damage describes bytes that failed verification or could not be read.
type Damage struct {
	Segment    string `json:"segment"` // address
	Offset     int64  `json:"offset"`
	Length     int64  `json:"length"`
	FirstIndex uint64 `json:"first_index"` // first missing record
	Lost       int64  `json:"lost"`        // number of missing records; -1 if unknown
	Reason     string `json:"reason"`
	Durable    bool   `json:"durable"` // the bytes are known to have been synced
	// Unreadable means that a read failed, so the bytes may be intact. The whole segment is kept.
	Unreadable bool      `json:"unreadable,omitempty"`
	Found      time.Time `json:"found"`
}

// Describe converts a Damage or Tail item to a report. unreadable is the read error, if any.
func Describe(address string, it segment.Item, lost int64, unreadable error) *Damage {
	d := &Damage{
		Segment: address, Offset: it.Off, Length: it.Len, FirstIndex: it.Index, Lost: lost, Reason: it.Reason,
		Durable: it.Durable,
	}
	if it.Kind == segment.Tail {
		d.Reason = "the end of the segment is corrupt"
	}
	if unreadable != nil {
		d.Unreadable, d.Reason = true, "cannot be read: "+unreadable.Error()
	}
	return d
}

// Name returns a stable name, so that damage found repeatedly is quarantined only once.
func (d *Damage) Name() string {
	flat := strings.TrimSuffix(strings.ReplaceAll(d.Segment, "/", "-"), SealedSuffix)
	return fmt.Sprintf("%s-%012d-%d", flat, d.Offset, d.FirstIndex)
}

// Covers reports whether the record at index is one of the missing records.
func (d *Damage) Covers(index uint64) bool {
	return index >= d.FirstIndex && (d.Lost < 0 || index < d.FirstIndex+uint64(d.Lost))
}

// CorruptError reports the location of invalid data in a segment.
type CorruptError struct {
	Segment string // address or file name
	Offset  int64  // first invalid byte
	Reason  string
	Err     error
}

func (e *CorruptError) Error() string {
	text := fmt.Sprintf("wab: %s, offset %d: %s", e.Segment, e.Offset, e.Reason)
	if e.Err != nil {
		text += ": " + e.Err.Error()
	}
	return text
}

func (e *CorruptError) Unwrap() error { return e.Err }
