package opening

import (
	"crypto/rand"
	"errors"
	"slices"
	"sync"

	"github.com/weir-agent/weir/internal/format/uplink"
	"github.com/weir-agent/weir/wab/record"
)

// A record of nearly the maximum size leaves no room for an envelope. If its original is kept elsewhere, the log can
// store a shortened copy, whose last bytes stay in memory (docs/spec/format.md, "The shortened copy"). That is
// enough, because a copy is sent only by the run that has stored it.

const (
	// shortenedMark is no version of an envelope, so a reader that lacks the end never sends the rest.
	shortenedMark = 2

	endKeyAt        = 1
	ownIDAt         = endKeyAt + len(endKey{})
	shortenedHeader = ownIDAt + len(record.ID{})
)

// ErrShortened means that a record is a shortened copy from another process.
var ErrShortened = errors.New("it is a shortened copy of an adopted record, which only the weir that has adopted it " +
	"can send: the hand-off's bucket keeps the whole record until it is finished")

// endKey is random, and names the end of one shortened copy.
type endKey [16]byte

// Fit returns the form in which the log stores a disposable copy. enveloped is a forwarded record of any size. The copy
// opens until release is called, and only with this table.
func (t *Table) Fit(enveloped []byte) (stored []byte, release func(), err error) {
	if len(enveloped) <= record.MaxBytes {
		return enveloped, func() {}, nil
	}
	first, err := new(uplink.Envelopes).Parse(enveloped)
	if err != nil {
		return nil, nil, err
	}
	id := first.ID
	if first.Segment != "" {
		id = record.ComputeID(first.Segment, first.Index, first.Payload)
	}
	var key endKey
	rand.Read(key[:])
	const kept = record.MaxBytes - shortenedHeader
	t.ends.Store(key, slices.Clone(enveloped[kept:]))
	stored = slices.Concat([]byte{shortenedMark}, key[:], id[:], enveloped[:kept])
	return stored, func() { t.ends.Delete(key) }, nil
}

func isShortened(stored []byte) bool {
	return len(stored) > shortenedHeader && stored[0] == shortenedMark
}

// FromEnvelope returns a forwarded record from its envelope on. The payload of a shortened copy lacks its end.
func FromEnvelope(stored []byte) []byte {
	if isShortened(stored) {
		return stored[shortenedHeader:]
	}
	return stored
}

// withEnd returns a forwarded record whole. ends has a []byte for each endKey.
func withEnd(stored []byte, ends *sync.Map) ([]byte, error) {
	if !isShortened(stored) {
		return stored, nil
	}
	end, found := ends.Load(endKey(stored[endKeyAt:ownIDAt]))
	if !found {
		return nil, ErrShortened
	}
	return slices.Concat(FromEnvelope(stored), end.([]byte)), nil
}

// Identify is like Restore, but it also describes a shortened copy that cannot be opened. Its payload then stays as it
// is stored, so that nobody takes a part for the whole.
func (o *Opener) Identify(r *record.Record) (isWhole bool, err error) {
	err = o.Restore(r)
	if !errors.Is(err, ErrShortened) {
		return err == nil, err
	}
	stored := r.Payload
	if _, err := o.unwrapForwarded(r, FromEnvelope(stored)); err != nil {
		return false, err
	}
	r.ID = record.ID(stored[ownIDAt:shortenedHeader])
	r.Payload = stored
	return false, nil
}
