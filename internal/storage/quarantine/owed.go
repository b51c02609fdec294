package quarantine

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strings"

	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/wab/vfs"
)

// Which records of a segment were skipped is stored twice, because operators delete reports: in its
// reports, and in a list that is named like the segment. If neither exists, all its records count.
const (
	owedSuffix   = ".owed"
	maxOwedBytes = 1 << 20
)

// owedList is the JSON content of a list. Each range is its first index and its length, which is -1
// for all that follow.
type owedList struct {
	Version int        `json:"version"`
	Ranges  [][2]int64 `json:"ranges"`
}

// skippedIn returns the reports of the unreadable ranges of a segment. flat is its name in the
// quarantine, without a suffix.
func skippedIn(reports []Report, flat string) (skipped []Report, err error) {
	for _, r := range reports {
		switch {
		case !strings.HasPrefix(r.Name, flat+"-"):
		case r.Segment == "": // List could not read it, so nothing says which records are owed
			return nil, fmt.Errorf("%s: %s", r.Name, r.Reason)
		case r.Unreadable:
			skipped = append(skipped, r)
		}
	}
	return skipped, nil
}

// owedOf returns the ranges of a segment that have to be delivered, given its reports.
func owedOf(fsys vfs.FS, flat string, skipped []Report) (owed []segfile.Damage, err error) {
	for _, r := range skipped {
		owed = append(owed, r.Damage)
	}
	text, err := readFile(fsys, path.Join(Dir, flat+owedSuffix), maxOwedBytes)
	var list owedList
	switch {
	case errors.Is(err, fs.ErrNotExist) && len(owed) > 0:
		return owed, nil
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return nil, err
	case err != nil || json.Unmarshal(text, &list) != nil || list.Version != reportVersion:
		return []segfile.Damage{{FirstIndex: 1, Lost: -1}}, nil
	}
	for _, r := range list.Ranges {
		owed = append(owed, segfile.Damage{FirstIndex: uint64(r[0]), Lost: r[1]})
	}
	return owed, nil
}

// writeOwed replaces the list of a segment.
func writeOwed(fsys vfs.FS, flat string, owed []segfile.Damage) error {
	list, seen := owedList{Version: reportVersion, Ranges: [][2]int64{}}, map[[2]int64]bool{}
	for _, d := range owed {
		if r := [2]int64{int64(d.FirstIndex), d.Lost}; !seen[r] {
			list.Ranges, seen[r] = append(list.Ranges, r), true
		}
	}
	text, err := json.Marshal(list)
	if err != nil {
		return err
	}
	name := path.Join(Dir, flat+owedSuffix)
	if err := vfs.RemoveAny(fsys, name); err != nil {
		return err
	}
	return vfs.WriteFile(fsys, name, func(dst vfs.File) error {
		_, err := dst.WriteAt(append(text, '\n'), 0)
		return err
	})
}

// Settle notes that no record of a segment was skipped, unless its reports say otherwise. The
// arguments are those of Move.
func Settle(fsys vfs.FS, dir, stem string) error { return writeOwed(fsys, dir+"-"+stem, nil) }

// noteOwed copies the ranges in a segment's reports to its list.
func noteOwed(fsys vfs.FS, flat string) error {
	reports, err := List(fsys)
	if err != nil {
		return err
	}
	skipped, err := skippedIn(reports, flat)
	if err != nil || len(skipped) == 0 {
		return err
	}
	owed, err := owedOf(fsys, flat, skipped)
	if err != nil {
		return err
	}
	return writeOwed(fsys, flat, owed)
}
