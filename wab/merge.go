package wab

import (
	"errors"
	"fmt"
	"slices"

	"github.com/weir-agent/weir/internal/storage/quarantine"
	"github.com/weir-agent/weir/internal/storage/readback"
	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/wab/internal/foreign"
	"github.com/weir-agent/weir/wab/vfs"
)

// setAsideForeign moves the segments of another data directory to the quarantine (wab/README.md, "Merged
// directories"), and returns the other entries.
func (l loader) setAsideForeign(entries []vfs.Entry, judge foreign.Judge) ([]vfs.Entry, error) {
	// Sealed names come first: if a segment has both names, the quarantine keeps the file that it gets first.
	segments := slices.Concat(namesWith(entries, segfile.SealedSuffix), namesWith(entries, segfile.ActiveSuffix))
	moved := map[string]bool{}
	removed := map[string]bool{}
	longer, segments := l.splitLonger(l.withoutImpostors(segments), judge)
	for _, name := range slices.Concat(longer, judge.Find(segments)) {
		file := name.Stem() + name.Suffix
		header, err := segfile.ReadHeader(l.log.fs, l.path(file))
		misnamed := err == nil && (header.Number != name.Number || header.Run != name.Run)
		if misnamed || errors.Is(err, segment.ErrVersion) { // recovery reports both
			continue
		}
		// Every snapshot of a running log has a prepared segment, which is no sign of a merge.
		if l.isEmpty(name) && vfs.RemoveAny(l.log.fs, l.path(file)) == nil {
			removed[file] = true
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
	return slices.DeleteFunc(entries, func(e vfs.Entry) bool { return moved[e.Name] || removed[e.Name] }), nil
}

// splitLonger separates the files that have the name of a confirmed segment, but may have more records.
func (l loader) splitLonger(segments []segfile.Name, judge foreign.Judge) (longer, others []segfile.Name) {
	for _, name := range segments {
		if confirmed, mayHaveMore := judge.ConfirmedRecords(name); mayHaveMore {
			if extent, err := l.measure(name); err != nil || extent.Records > confirmed {
				longer = append(longer, name)
				continue
			}
		}
		others = append(others, name)
	}
	return longer, others
}

// isEmpty reports whether no write to a segment has ever begun.
func (l loader) isEmpty(name segfile.Name) bool {
	if name.Suffix != segfile.ActiveSuffix {
		return false
	}
	extent, err := l.measure(name)
	return err == nil && extent.Records == 0 && !extent.Tail.Begun && len(extent.Torn) == 0
}

func (l loader) measure(name segfile.Name) (segfile.Extent, error) {
	file, err := l.log.fs.OpenRead(l.path(name.Stem() + name.Suffix))
	if err != nil {
		return segfile.Extent{}, err
	}
	defer file.Close() // read only
	size, err := file.Size()
	if err != nil {
		return segfile.Extent{}, err
	}
	return segfile.Measure(file, name, l.number, readback.Size(file, size), false, l.log.opts.Codec)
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
