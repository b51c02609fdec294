// Package recovery is a part of package wab, which programs use instead.
//
// It scans a shard's directory when a log is opened. It finds the segments, where
// their records end, and what is missing. It changes nothing, except to remove temporary files and
// the leftover names of interrupted renames.
package recovery

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-agent/weir/internal/storage/chain"
	"github.com/weir-agent/weir/internal/storage/cursorfile"
	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/wab/vfs"
)

// CursorName is the name of a shard's cursor file. Files named CursorName.* are the cursors of
// individual readers (engine/fanout).
const CursorName = "cursor"

// Scanner scans one shard's directory.
type Scanner struct {
	FS         vfs.FS
	Dir        string
	Shard      int
	Codec      *segment.Codec
	GroupBytes int64 // size limit of a group with more than one record
	// Cursor is the stored cursor when the log was opened. CursorLost means that its file was
	// damaged or missing.
	Cursor     cursorfile.State
	CursorLost bool
	// Skipped reports whether an earlier run skipped unreadable parts of a segment.
	Skipped func(address string) bool

	// Report quarantines damage. file is nil if there is nothing to copy.
	Report func(file vfs.File, s segfile.Damage) error
	// Failed is called when a step fails.
	Failed func(step string, err error)
	// Ignored is called for each unexpected file. The file is not touched.
	Ignored func(name, why string)

	// vouched has the last synced record of a segment, according to the footer of the next one from the same run.
	vouched map[segfile.Name]uint64
}

// Segment describes a recovered segment file.
type Segment struct {
	segfile.Name
	Path    string
	Address string
	Size    int64

	Header  segment.Header
	End     int64  // end of the last group
	Records uint64 // the index of the last record
	First   int64  // append times, Unix nanoseconds
	Last    int64
	// Torn counts invalid records that were never proved synced. They were most likely torn by a
	// power cut, so they are not counted as lost.
	Torn uint64
	// Before is the end position of the previous segment, or zero if unknown.
	Before segfile.Position

	Unread   error // a read failed, so the contents are unknown
	Partial  bool  // unreadable bytes are treated as zeros
	Emptied  bool  // a spare file: confirmed, and truncated or awaiting reuse
	Unusable bool  // neither the header nor any group verifies
	Suspect  bool  // may contain damage that is not yet quarantined
	// Untouched is the error from quarantining the tail. If it is set, the file must not be
	// changed.
	Untouched error
}

// Found is the result of a scan.
type Found struct {
	Segments   []*Segment // in order
	Empty      []*Segment // empty or spare files, to be removed once the cursor is saved
	LastNumber uint64     // the highest segment number in any file name
}

// Read classifies the directory's entries. If it returns an error, the log must not be opened.
func (s *Scanner) Read(entries []vfs.Entry) (Found, error) {
	var found Found
	s.sort(entries)
	byNumber := map[uint64]*Segment{}
	for _, e := range entries {
		name, ok := segfile.ParseName(e.Name)
		if !ok {
			if e.Name != CursorName && !strings.HasPrefix(e.Name, CursorName+".") &&
				!strings.HasPrefix(e.Name, chain.Prefix) {
				s.Ignored(e.Name, "unrecognized file name")
			}
			continue
		}
		found.LastNumber = max(found.LastNumber, name.Number)
		f, hasData, err := s.entry(e, name, byNumber[name.Number])
		switch {
		case err != nil:
			return found, err
		case f == nil:
		case hasData:
			byNumber[f.Number] = f
			found.Segments = append(found.Segments, f)
		default:
			found.Empty = append(found.Empty, f)
		}
	}
	slices.SortFunc(found.Segments, func(a, b *Segment) int { return cmp.Compare(a.Number, b.Number) })
	return found, nil
}

// sort puts sealed names first, because an interrupted link-and-unlink rename leaves the old name
// too. Among files with the same segment number, those with a valid header come first.
func (s *Scanner) sort(entries []vfs.Entry) {
	count := map[uint64]int{}
	for _, e := range entries {
		if name, ok := segfile.ParseName(e.Name); ok {
			count[name.Number]++
		}
	}
	rank := map[string]int{}
	for _, e := range entries {
		name, ok := segfile.ParseName(e.Name)
		if !strings.HasSuffix(e.Name, segfile.SealedSuffix) {
			rank[e.Name] = 2
		}
		if ok && count[name.Number] > 1 && e.Mode.IsRegular() {
			if h, err := segfile.ReadHeader(s.FS, s.path(e.Name)); err != nil || h.Run != name.Run {
				rank[e.Name]++
			}
		}
	}
	slices.SortStableFunc(entries, func(a, b vfs.Entry) int { return cmp.Compare(rank[a.Name], rank[b.Name]) })
}

func (s *Scanner) path(name string) string { return s.Dir + "/" + name }

// entry returns the segment for e, or nil, and whether it contains data. existing is an already
// found segment with the same number, or nil.
func (s *Scanner) entry(e vfs.Entry, name segfile.Name, existing *Segment) (f *Segment, hasData bool, err error) {
	switch {
	case !e.Mode.IsRegular():
		s.Ignored(e.Name, "not a regular file")
	case name.Suffix == segfile.SpareSuffix: // confirmed, even if the saved cursor is older
		f = s.Describe(s.path(e.Name), name, e.Size)
		f.Emptied = true
		return f, false, nil
	case strings.HasSuffix(name.Suffix, segfile.TempSuffix):
		s.remove(s.path(e.Name))
	case name.Suffix != segfile.ActiveSuffix && name.Suffix != segfile.SealedSuffix:
		s.Ignored(e.Name, "unrecognized file name")
	case existing != nil:
		s.handleDuplicate(e.Name, name, existing)
	default:
		f = s.Describe(s.path(e.Name), name, e.Size)
		hasData, err := s.Examine(f)
		if err != nil && !isFatal(err) {
			f = s.Describe(f.Path, name, e.Size) // discard partial results
			f.Unread, f.End = err, f.Size
			return f, true, nil
		}
		return f, hasData, err
	}
	return nil, false, nil
}

// isFatal reports whether err must prevent the log from opening: the file has a newer format, or
// its header does not match its name.
func isFatal(err error) bool {
	_, corrupt := errors.AsType[*segfile.CorruptError](err)
	return corrupt || errors.Is(err, segment.ErrVersion)
}

// Describe returns a Segment for a file without reading it.
func (s *Scanner) Describe(path string, name segfile.Name, size int64) *Segment {
	f := &Segment{Name: name, Path: path, Address: name.Address(s.Shard), Size: size}
	f.Suspect = s.Skipped(f.Address) // prevents reuse as a spare
	return f
}

// handleDuplicate handles a second file with f's number. It removes f's own pre-seal name, and
// ignores any other file.
func (s *Scanner) handleDuplicate(file string, name segfile.Name, f *Segment) {
	h, err := segfile.ReadHeader(s.FS, s.path(file))
	if err == nil && name.Run == f.Run && h == f.Header && f.Suffix == segfile.SealedSuffix {
		// f may be a copy whose process was killed before it synced the name. A power cut could then take both files.
		if err := s.FS.SyncDir(s.Dir); err != nil {
			s.Failed("remove", fmt.Errorf("wab: remove %s: %w", s.path(file), err))
			return
		}
		s.remove(s.path(file))
		return
	}
	s.Ignored(file, "another file has the same segment number")
}

func (s *Scanner) remove(path string) {
	if err := vfs.RemoveAny(s.FS, path); err != nil {
		s.Failed("remove", fmt.Errorf("wab: remove %s: %w", path, err))
	}
}
