package uplink

import (
	"encoding/binary"
	"errors"
	"fmt"
)

const (
	maxReasonBytes = 256
	// MaxConfirmBytes is the most that encoded Refusals take.
	MaxConfirmBytes = MaxRecords * (maxReasonBytes + 8)
)

// ErrAfterRefused is the reason for the records of an ordered batch that follow a refused one.
var ErrAfterRefused = errors.New("an earlier record of the batch was refused")

// Refusal names Count records of a batch that were not stored, from the one at First.
type Refusal struct {
	First, Count int
	// Final means that these records are at fault, and sending them again does not help.
	Final  bool
	Reason string
}

// Refusals is the payload of the confirm of a batch. All other records are stored.
type Refusals []Refusal

// Add refuses the record at place.
func (all *Refusals) Add(place int, final bool, reason string) {
	reason = reason[:min(len(reason), maxReasonBytes)]
	if n := len(*all); n > 0 {
		last := &(*all)[n-1]
		alike := last.Final == final && last.Reason == reason
		if alike && last.First+last.Count == place {
			last.Count++
			return
		}
	}
	*all = append(*all, Refusal{First: place, Count: 1, Final: final, Reason: reason})
}

// Encode returns the payload.
func (all Refusals) Encode() (b []byte) {
	for _, r := range all {
		final := 0
		if r.Final {
			final = 1
		}
		for _, n := range [...]int{r.First, r.Count, final, len(r.Reason)} {
			b = binary.AppendUvarint(b, uint64(n))
		}
		b = append(b, r.Reason...)
	}
	return b
}

// ParseRefusals reads the confirm of a batch with that many records.
func ParseRefusals(payload []byte, records int) (all Refusals, err error) {
	c := cursor{rest: payload}
	for left := records; len(c.rest) > 0; {
		var r Refusal
		r.First = int(c.number(uint64(records), "place of a record"))
		r.Count = int(c.number(uint64(min(left, records-r.First)), "count of refused records"))
		r.Final = c.number(1, "mark") == 1
		r.Reason = string(c.bytes(c.number(maxReasonBytes, "length of a reason")))
		left -= r.Count
		if r.Count > 0 {
			all = append(all, r)
		}
	}
	if c.err != nil {
		return nil, fmt.Errorf("the confirm of a batch is damaged: %w", c.err)
	}
	return all, nil
}
