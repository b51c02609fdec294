package recovery

import (
	"fmt"

	"github.com/weir-agent/weir/internal/storage/lineage"
	"github.com/weir-agent/weir/internal/storage/readback"
	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/wab/vfs"
)

// Examine finds the end of f's records, and reports whether f contains data. After an error f must
// be discarded.
func (s *Scanner) Examine(f *Segment) (hasData bool, err error) {
	file, err := s.FS.OpenRead(f.Path)
	if err != nil {
		return false, fmt.Errorf("wab: open %s: %w", f.Path, err)
	}
	defer file.Close() // read only
	f.Size = readback.Size(file, f.Size)
	x, err := segfile.Measure(file, f.Name, s.Shard, f.Size, f.Partial, s.Codec)
	if err != nil {
		return false, fmt.Errorf("wab: read %s: %w", f.Path, err)
	}
	f.Header, f.Unusable, f.First, f.Last = x.Header, x.Unusable, x.First, x.Last
	f.End, f.Records = x.End, x.Records
	if back := uint64(x.Footer.Back); back > 0 && back < f.Number {
		f.Before = segfile.Position{Segment: f.Number - back, Index: uint64(x.Footer.BackRecords) + 1}
	}
	if x.Complete && f.Sealed() {
		s.noteVouched(f)
		return true, nil
	}
	return s.examineEnd(f, file, x)
}

// noteVouched keeps what the footer of f proves about the previous segment. Read examines sealed segments first, so
// this helps one that an error has left without its own footer.
func (s *Scanner) noteVouched(f *Segment) {
	if f.Before.Segment == 0 {
		return
	}
	if s.vouched == nil {
		s.vouched = map[segfile.Name]uint64{}
	}
	s.vouched[segfile.Name{Number: f.Before.Segment, Run: f.Run, Suffix: segfile.ActiveSuffix}] = f.Before.Index - 1
}

// Sealed reports whether the file has the name of a sealed segment.
func (f *Segment) Sealed() bool { return f.Suffix == segfile.SealedSuffix }

// examineEnd checks the tail of a segment that was active, truncated or damaged. It reports whether
// the segment contains data.
func (s *Scanner) examineEnd(f *Segment, file vfs.File, x segfile.Extent) (hasData bool, err error) {
	proven := s.vouched[f.Name] // the last synced record, according to the next footer or the cursor file
	if s.Cursor.Synced.Segment == f.Number {
		proven = max(proven, s.Cursor.Synced.Index)
	}
	// A group larger than GroupBytes holds only one append.
	tailBytes := s.GroupBytes
	if !f.Sealed() && !f.Partial && s.Cursor.Synced.Segment <= f.Number { // syncs happen in order
		tailBytes += x.CutAtTear(proven, f.Size)
		f.End, f.Records = x.End, x.Records
	}
	if err := s.reportTorn(f, file, x.Torn, proven); err != nil {
		return false, err
	}
	footerMissing := f.Sealed() && !x.Complete
	switch {
	case f.Unusable && (proven > 0 || f.Sealed() || x.Tail.Begun): // the whole file is quarantined later
		f.Records = proven
	case proven > f.Records:
		f.Records = proven // the reader reports what is missing
		err = s.reportTail(f, file, x.Tail, x.Tail.Len, "acknowledged bytes are corrupt")
	case footerMissing:
		err = s.reportTail(f, file, x.Tail, x.Tail.Len, "the end of a sealed segment is missing: records may be lost")
	case x.Tail.Begun:
		err = s.reportTail(f, file, x.Tail, tailBytes, "the tail is invalid: "+tornOrDamaged)
	case f.Records == 0:
		return f.Partial, nil
	}
	f.Suspect = f.Suspect || footerMissing || f.Unusable // verified again before it is removed
	return true, err
}

const tornOrDamaged = "a torn write that was not acknowledged as durable, or damage"

// reportTorn reports invalid groups that were never proved synced (segfile.Extent.Torn). Most
// likely a power cut interrupted their sync, so none of their records was acked as durable. This is
// indistinguishable from damage to the last synced group. The records are not counted as lost,
// either here or when a reader skips them.
func (s *Scanner) reportTorn(f *Segment, file vfs.File, torn []segment.Item, proven uint64) error {
	for _, it := range torn {
		if f.Sealed() || f.Partial || it.Index <= proven {
			continue
		}
		f.Torn += it.Lost
		err := s.Report(file, segfile.Damage{
			Segment: f.Address, Offset: it.Off, Length: it.Len, FirstIndex: it.Index, Reason: tornOrDamaged,
		})
		if segfile.IsReadError(err) {
			return err
		}
	}
	return nil // the reader retries any report that failed
}

// reportTail quarantines up to n bytes after the last record, excluding trailing zeros. It returns
// only read errors.
func (s *Scanner) reportTail(f *Segment, file vfs.File, tail segment.Item, n int64, reason string) error {
	used, err := segfile.UsedLength(file, tail.Off, min(n, tail.Len), f.Partial)
	if err != nil {
		return err
	}
	damage := segfile.Damage{
		Segment: f.Address, Offset: tail.Off, Length: used, FirstIndex: f.Records + 1, Reason: reason,
	}
	if f.Sealed() {
		damage.Lost = -1
	}
	if f.Partial {
		damage.Unreadable, file = true, nil // the whole file is quarantined later
	}
	if err := s.Report(file, damage); segfile.IsReadError(err) {
		return err
	} else if err != nil {
		f.Untouched = err
	}
	return nil
}

// Missing returns a damage report if the segment that ends at end is absent but not confirmed. If
// the segment at the cursor or the one before end is absent too, a second report covers the range in
// between. has reports whether a segment exists.
func (s *Scanner) Missing(end segfile.Position, has func(number uint64) bool) []segfile.Damage {
	cursor := s.Cursor.Next
	if !cursor.Before(end) || has(end.Segment) { // confirmed, or still present
		return nil
	}
	first := uint64(1)
	if cursor.Segment == end.Segment {
		first = max(1, cursor.Index)
	}
	last := segfile.Damage{FirstIndex: first, Lost: int64(end.Index - first), Reason: "the segment is missing"}
	if s.CursorLost {
		last.Lost = -1
		last.Reason = "the segment is missing; its records may or may not have been confirmed, because the cursor " +
			"is damaged or missing"
	}
	all := []segfile.Damage{s.missingReport(end.Segment, last)}
	from, followsSegment := s.startOfGap(end.Segment, has)
	// No footer refers to the earlier segments any more, so the cursor is the only evidence.
	if cursor.Segment > 0 && cursor.Segment < end.Segment && !has(cursor.Segment) {
		all = append(all, s.missingReport(cursor.Segment, segfile.Damage{
			FirstIndex: cursor.Index, Lost: -1,
			Reason: fmt.Sprintf("the segments from here to number %d are missing; the number of undelivered records "+
				"is not known", end.Segment-1),
		}))
		if !followsSegment {
			return all
		}
	}
	// Only the missing segment knew its predecessor. The lineage lacks the numbers that the last run has skipped
	// after its start, so the gap may have had no segment.
	if from < end.Segment {
		all = append(all, s.missingReport(from, segfile.Damage{
			FirstIndex: 1, Lost: -1,
			Reason: fmt.Sprintf("the segments from here to number %d may be missing too; the number of undelivered "+
				"records is not known", end.Segment-1),
		}))
	}
	return all
}

// maxGap limits the search for the segment before a missing one, because the loss of a cursor skips many numbers.
const maxGap = 1 << 16

// startOfGap returns the first of the segments that may be missing in a row up to end. It passes over the numbers that
// had no segment according to the cursor's lineage. followsSegment is false if the search has ended at the cursor or at
// its limit.
func (s *Scanner) startOfGap(end uint64, has func(number uint64) bool) (from uint64, followsSegment bool) {
	from = end
	for range maxGap {
		previous := lineage.Previous(s.Cursor.Lineage, from)
		if previous <= s.Cursor.Next.Segment {
			break
		}
		if has(previous) {
			return from, true
		}
		from = previous
	}
	return from, false
}

// missingReport completes the report for a missing segment. The name has only its number, because
// its run is unknown.
func (s *Scanner) missingReport(number uint64, damage segfile.Damage) segfile.Damage {
	damage.Segment, damage.Durable = s.path(fmt.Sprintf("seg_%08d", number)), true
	return damage
}
