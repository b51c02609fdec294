package weidasource

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"

	"github.com/weir-agent/weir/sources"
	"github.com/weir-agent/weir/wab"
)

const (
	knownVersion = 1
	// maxSpans and maxSegments limit what is remembered. Beyond them, a resend is stored again under its id.
	maxSpans    = 512
	maxSegments = 16 << 10
)

// known is the records of one segment of one peer that the log has. Batches arrive out of order and are recut, so
// it lists spans, and not a highest index. It is stored as a writer's progress, in the same write as the records.
type known struct {
	used   int64 // Unix time of the last append
	newest int64 // the latest Appended of the records
	spans  []span
}

// span is the indexes from from up to, but without, end. Spans ascend, and do not touch.
type span struct{ from, end uint64 }

// add adds a record, and reports whether it is new.
func (k *known) add(index uint64, appended int64) bool {
	i, _ := slices.BinarySearchFunc(k.spans, index, func(s span, index uint64) int { return cmp.Compare(s.end, index) })
	reaches := i < len(k.spans) && k.spans[i].from <= index+1
	inside := reaches && k.spans[i].from <= index && index < k.spans[i].end
	switch {
	case inside && appended <= k.newest:
		return false
	case inside: // a later record in an old place: the machine went back to a snapshot, so the spans prove nothing
		k.spans = []span{{index, index + 1}}
	case !reaches:
		k.spans = slices.Insert(k.spans, i, span{index, index + 1})
	case index < k.spans[i].from:
		k.spans[i].from = index
	case i+1 < len(k.spans) && k.spans[i+1].from == index+1:
		k.spans[i].end = k.spans[i+1].end
		k.spans = slices.Delete(k.spans, i+1, i+2)
	default:
		k.spans[i].end++
	}
	k.newest = max(k.newest, appended)
	return true
}

// String encodes k as docs/format.md specifies.
func (k *known) String() string {
	b := binary.AppendUvarint([]byte{knownVersion}, uint64(k.used))
	b = binary.AppendUvarint(b, uint64(k.newest))
	var at uint64
	for _, s := range k.spans[max(0, len(k.spans)-maxSpans):] {
		b = binary.AppendUvarint(b, s.from-at)
		b = binary.AppendUvarint(b, s.end-s.from)
		at = s.end
	}
	return string(b)
}

// parseKnown is the inverse of String. A value that it cannot read knows nothing.
func parseKnown(value string) known {
	var numbers []uint64
	for b := []byte(value); len(b) > 0; {
		number, n := binary.Uvarint(b)
		if n <= 0 {
			return known{}
		}
		numbers = append(numbers, number)
		b = b[n:]
	}
	if len(numbers) < 3 || len(numbers)%2 == 0 || numbers[0] != knownVersion {
		return known{}
	}
	k := known{used: int64(numbers[1]), newest: int64(numbers[2])}
	var at uint64
	for pair := range slices.Chunk(numbers[3:], 2) {
		from := at + pair[0]
		at = from + pair[1]
		k.spans = append(k.spans, span{from, at})
	}
	return k
}

// segment is the progress of one segment's writer, whose values are encoded knowns.
type segment struct {
	appended, synced wab.Progress
	// last waits for the latest append, which fails if any before it has. It is nil once that has ended.
	last func() error
}

// awaitLast returns the wait for a resend, whose first copy may not be synced yet.
func (s *segment) awaitLast() func() error {
	if s.last == nil {
		return func() error { return nil }
	}
	return s.last
}

// ended records the outcome of the append that led to p.
func (s *segment) ended(p wab.Progress, err error) {
	if err == nil && p.Number > s.synced.Number {
		s.synced = p
	}
	if p.Number == s.appended.Number {
		s.last = nil
		s.appended.Value = s.synced.Value // the number stays, so that the log takes nothing for a repeat
	}
}

// segments has the segments that were used last.
type segments struct {
	log sources.NumberedLog
	all map[wab.Writer]*segment
}

func load(log sources.NumberedLog, owner string) *segments {
	s := &segments{log: log, all: map[wab.Writer]*segment{}}
	for _, p := range log.Progress(owner) {
		s.all[p.Writer] = &segment{appended: p, synced: p}
	}
	return s
}

func (s *segments) get(w wab.Writer) *segment {
	if s.all[w] == nil {
		if len(s.all) >= maxSegments {
			s.forgetOldest()
		}
		s.all[w] = &segment{appended: wab.Progress{Writer: w}}
	}
	return s.all[w]
}

// forgetOldest forgets a quarter at once, because that costs a sync.
func (s *segments) forgetOldest() {
	used := map[wab.Writer]int64{}
	for w, seg := range s.all {
		if seg.last == nil {
			used[w] = parseKnown(seg.synced.Value).used
		}
	}
	idle := slices.SortedFunc(maps.Keys(used), func(a, b wab.Writer) int { return cmp.Compare(used[a], used[b]) })
	var forgotten []wab.Progress
	for _, w := range idle[:len(idle)/4] {
		delete(s.all, w)
		forgotten = append(forgotten, wab.Progress{Writer: w})
	}
	_ = s.log.SetProgress(forgotten...) // it holds in memory anyway, and what a restart brings back is still true
}
