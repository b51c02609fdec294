package wab

import (
	"errors"
	"fmt"
	"slices"

	"github.com/weir-agent/weir/wab/internal/foreign"
	"github.com/weir-agent/weir/wab/quarantine"
	"github.com/weir-agent/weir/wab/segfile"
	"github.com/weir-agent/weir/wab/segment"
	"github.com/weir-agent/weir/wab/vfs"
)

// setAsideForeign moves the segments of another data directory to the quarantine (wab/README.md, "Merged
// directories"), and returns the other entries.
func (l loader) setAsideForeign(entries []vfs.Entry, judge foreign.Judge) ([]vfs.Entry, error) {
	// Sealed names come first: if a segment has both names, the quarantine keeps the file that it gets first.
	segments := slices.Concat(namesWith(entries, segfile.SealedSuffix), namesWith(entries, segfile.ActiveSuffix))
	moved := map[string]bool{}
	for _, name := range judge.Find(l.withoutImpostors(segments)) {
		file := name.Stem() + name.Suffix
		header, err := segfile.ReadHeader(l.log.fs, l.path(file))
		misnamed := err == nil && (header.Number != name.Number || header.Run != name.Run)
		if misnamed || errors.Is(err, segment.ErrVersion) { // recovery reports both
			continue
		}
		if _, err := quarantine.Move(l.log.fs, l.dir, name.Stem(), l.path(file), header); err != nil {
			return nil, fmt.Errorf("wab: move %s, which is from another data directory, to the quarantine: %w; move "+
				"it to %s/ in an empty data directory, and deliver it from there", l.path(file), err, l.dir)
		}
		moved[file] = true
	}
	if len(moved) > 0 {
		l.faults.Record("merge", fmt.Errorf("wab: %s had segments from another data directory or a backup: %d moved "+
			"to %s/ with all their records; always restore into an empty directory", l.dir, len(moved), quarantine.Dir))
		l.faults.Clear("merge")
	}
	return slices.DeleteFunc(entries, func(e vfs.Entry) bool { return moved[e.Name] }), nil
}

// withoutImpostors drops the files that share a number and have no segment header, so that they displace no segment.
func (l loader) withoutImpostors(segments []segfile.Name) []segfile.Name {
	count := map[uint64]int{}
	for _, name := range segments {
		count[name.Number]++
	}
	return slices.DeleteFunc(segments, func(name segfile.Name) bool {
		if count[name.Number] == 1 {
			return false
		}
		_, err := segfile.ReadHeader(l.log.fs, l.path(name.Stem()+name.Suffix))
		return errors.Is(err, segment.ErrHeader)
	})
}

// namesWith returns the names of the regular segment files that have one of the suffixes.
func namesWith(entries []vfs.Entry, suffixes ...string) (names []segfile.Name) {
	for _, e := range entries {
		name, ok := segfile.ParseName(e.Name)
		if ok && e.Mode.IsRegular() && slices.Contains(suffixes, name.Suffix) {
			names = append(names, name)
		}
	}
	return names
}
