package admin

import (
	"slices"

	"github.com/weir-agent/weir/internal/base/units"
)

// Files returns the figures of the tailed files. They are zero if there is no file source.
func (s *Status) Files() FileSource {
	if s.FileSource == nil {
		return FileSource{}
	}
	return *s.FileSource
}

// Waiting reports whether the files may have complete lines that are not stored yet.
func (f FileSource) Waiting() bool { return f.WaitingBytes > 0 || f.Starting }

// Remainder describes the unread text that waiting does not deliver, or returns "".
func (f FileSource) Remainder() string {
	switch rest := f.UnreadBytes - f.WaitingBytes; {
	case f.UnfinishedLines > 0:
		return units.Count(f.UnfinishedLines, "unfinished line") + " in tailed files"
	case rest > 0:
		return units.RoundSize(rest) + " of unread text in tailed files"
	}
	return ""
}

// LacksSegmentSpace reports whether the file system has no room for the shard's next segment. That can happen while
// more than wab.min_free_bytes is free.
func (s Shard) LacksSegmentSpace() bool {
	return slices.ContainsFunc(s.Faults, func(f Fault) bool { return f.Step == "prepare" && f.NoSpace })
}
