package field

import (
	"encoding/binary"
	"slices"
	"sync/atomic"

	"github.com/weir-agent/weir/wab/record"
)

// A field is unmatched if no record has had it, as when it is misspelled, or if it was common and has vanished, as
// when a producer renames it.
const (
	// commonMatches is how many records must have had a field before it can vanish.
	commonMatches = 100
	// A field has vanished after a gap of vanishedGap records that is vanishedFactor times as long as any earlier gap.
	vanishedGap    = 1000
	vanishedFactor = 100
)

// matches is the history of one field. Concurrent batches make it approximate, but a match always ends the gap.
type matches struct {
	count      atomic.Int64 // stops at commonMatches, so that the usual record writes nothing
	gap        atomic.Int64 // records without the field since the last match
	longestGap atomic.Int64
	// counted has a part of the id of recent records without the field, so that retries do not lengthen the gap.
	counted [1024]atomic.Uint32
}

func (m *matches) hit() {
	if m.count.Load() < commonMatches {
		m.count.Add(1)
	}
	if m.gap.Load() > 0 {
		m.longestGap.Store(max(m.gap.Swap(0), m.longestGap.Load()))
	}
}

func (m *matches) miss(r *record.Record) {
	mark := binary.LittleEndian.Uint32(r.ID[:]) | 1 // 0 is an unused slot
	if m.counted[r.Index%uint64(len(m.counted))].Swap(mark) != mark {
		m.gap.Add(1)
	}
}

func (m *matches) isUnmatched(minRecords int) bool {
	count, gap := m.count.Load(), m.gap.Load()
	if count == 0 {
		return gap >= int64(minRecords)
	}
	return count >= commonMatches && gap >= max(vanishedGap, vanishedFactor*m.longestGap.Load())
}

// note records whether r has the field with that label.
func (r *Record) note(label string, found bool) {
	history, known := r.reader.matches.Load(label)
	if !known {
		history, _ = r.reader.matches.LoadOrStore(label, new(matches))
	}
	if found {
		history.(*matches).hit()
	} else {
		history.(*matches).miss(r.Record)
	}
}

// Unmatched implements sinks.Abilities.UnmatchedFields.
func (r *Reader) Unmatched(minRecords int) (labels []string) {
	for label, history := range r.matches.Range {
		if history.(*matches).isUnmatched(minRecords) {
			labels = append(labels, label.(string))
		}
	}
	slices.Sort(labels)
	return labels
}
