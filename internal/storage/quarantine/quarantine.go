// Package quarantine is a part of package wab, which programs use instead.
//
// It preserves a log's damaged data: a report and a copy of each damaged range, and
// whole segments that could not be read. Its directory is next to the shards, and an operator may
// remove its files at any time. Only removing a whole segment gives up records.
package quarantine

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"strings"

	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/wab/vfs"
)

// Dir is the quarantine's name within the data directory.
const Dir = "quarantine"

const (
	bytesSuffix  = ".bytes"
	reportSuffix = ".json"
	wholeSuffix  = ".segment"

	copyChunk      = 1 << 20
	maxReportBytes = 64 << 10

	// reportVersion is the format version of a report. A report without one has version 1.
	reportVersion = 1
)

// storedReport is the JSON content of a report file.
type storedReport struct {
	Version int `json:"version"`
	*segfile.Damage
}

// Move moves the segment file name from the shard directory dir to quarantine. stem is its base
// name without the suffix. Move returns the file's current path, even on error.
func Move(fsys vfs.FS, dir, stem, name string, header segment.Header) (string, error) {
	_ = noteOwed(fsys, dir+"-"+stem) // a second copy, which must not keep a full disk from being freed
	to := path.Join(Dir, dir+"-"+stem+wholeSuffix)
	if err := segfile.Rename(fsys, name, to, header); err != nil {
		return name, err
	}
	return to, errors.Join(fsys.SyncDir(Dir), fsys.SyncDir(dir))
}

// Keep durably stores a report of d and, if src is not nil, a copy of the damaged bytes. It reports
// whether the damage is new. If the beginning of an unreadable range has a report, it cuts that off d.
func Keep(fsys vfs.FS, src vfs.File, d *segfile.Damage) (fresh bool, err error) {
	if fresh, err = unreported(fsys, d); !fresh {
		return false, err
	}
	report := path.Join(Dir, d.Name()+reportSuffix)
	if d.Length > 0 && src != nil {
		err := vfs.WriteFile(fsys, path.Join(Dir, d.Name()+bytesSuffix), func(dst vfs.File) error {
			return CopyRange(dst, src, d.Offset, d.Length)
		})
		if err != nil {
			return false, fmt.Errorf("wab: quarantine: %w", err)
		}
	}
	text, err := json.MarshalIndent(storedReport{reportVersion, d}, "", "  ")
	if err != nil {
		return false, fmt.Errorf("wab: quarantine: %w", err)
	}
	err = vfs.WriteFile(fsys, report, func(dst vfs.File) error {
		_, err := dst.WriteAt(append(text, '\n'), 0)
		return err
	})
	if err != nil {
		return false, fmt.Errorf("wab: quarantine: %w", err)
	}
	return true, nil
}

// unreported cuts d down to the part that has no report, and reports whether there is one. A name
// says only where a range begins, and one reader may skip further from there than another has.
func unreported(fsys vfs.FS, d *segfile.Damage) (bool, error) {
	for {
		text, err := readFile(fsys, path.Join(Dir, d.Name()+reportSuffix), maxReportBytes)
		if errors.Is(err, fs.ErrNotExist) {
			return true, nil
		} else if err != nil {
			return false, fmt.Errorf("wab: quarantine: %w", err)
		}
		var old segfile.Damage
		// A report that cannot be parsed keeps the whole segment from being reclaimed or removed.
		if !d.Unreadable || json.Unmarshal(text, &old) != nil || old.Lost < 0 || d.Lost >= 0 && d.Lost <= old.Lost {
			return false, nil
		}
		passed := max(old.Length, 1) // so that the name changes
		d.Offset, d.Length, d.FirstIndex = d.Offset+passed, max(d.Length-passed, 0), d.FirstIndex+uint64(old.Lost)
		d.Lost = max(d.Lost-old.Lost, -1)
	}
}

// Bytes returns the total size of the quarantine.
func Bytes(fsys vfs.FS) (sum int64, err error) {
	entries, err := fsys.ReadDir(Dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return 0, fmt.Errorf("wab: list the quarantine: %w", err)
	}
	for _, e := range entries {
		sum += e.Size
	}
	return sum, nil
}

// ErrFull means that the quarantine has reached its cap.
var ErrFull = errors.New("wab: the quarantine is full")

// CheckCapacity returns [ErrFull] if n more bytes would take the quarantine over limit.
func CheckCapacity(fsys vfs.FS, n, limit int64) error {
	used, err := Bytes(fsys)
	if err == nil && used+n > limit {
		err = fmt.Errorf("%w (%d of %d bytes): remove files you no longer need", ErrFull, used, limit)
	}
	return err
}

// CopyRange copies up to n bytes at off in src to the start of dst. It wraps read errors in
// segfile.ReadError.
func CopyRange(dst, src vfs.File, off, n int64) error {
	buf := make([]byte, min(n, copyChunk))
	for at := int64(0); at < n; {
		b := buf[:min(int64(len(buf)), n-at)]
		got, err := src.ReadAt(b, off+at)
		if err != nil && !errors.Is(err, io.EOF) {
			return segfile.ReadFailed(err)
		}
		if _, err := dst.WriteAt(b[:got], at); err != nil {
			return err
		}
		if at += int64(got); err != nil {
			return nil
		}
	}
	return nil
}

// Report is a stored damage report.
type Report struct {
	Name string `json:"name"`
	segfile.Damage
	// Kept is the size of the copy of the damaged bytes.
	Kept int64 `json:"kept_bytes"`
}

// List returns the reports, sorted by name. It takes no lock and changes nothing. Unreadable
// reports are included, with the error in Reason.
func List(fsys vfs.FS) ([]Report, error) {
	entries, err := fsys.ReadDir(Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("wab: list the quarantine: %w", err)
	}
	kept := map[string]int64{}
	for _, e := range entries {
		if name, ok := strings.CutSuffix(e.Name, bytesSuffix); ok {
			kept[name] = e.Size
		}
	}
	var all []Report
	for _, e := range entries {
		name, ok := strings.CutSuffix(e.Name, reportSuffix)
		if !ok {
			continue
		}
		r := Report{Name: name, Kept: kept[name]}
		if err := readReport(fsys, path.Join(Dir, e.Name), &r.Damage); err != nil {
			r.Damage = segfile.Damage{Lost: -1, Reason: "the report cannot be read: " + err.Error()}
		}
		all = append(all, r)
	}
	return all, nil
}

func readReport(fsys vfs.FS, name string, d *segfile.Damage) error {
	b, err := readFile(fsys, name, maxReportBytes)
	if err != nil {
		return err
	}
	stored := storedReport{Damage: d}
	err = json.Unmarshal(b, &stored) // sets Version even if another field has the wrong type
	if stored.Version > reportVersion {
		return fmt.Errorf("it has format version %d, and this weir reads up to %d: upgrade weir", stored.Version,
			reportVersion)
	}
	return err
}

// readFile returns at most n bytes of a file.
func readFile(fsys vfs.FS, name string, n int64) ([]byte, error) {
	f, err := fsys.OpenRead(name)
	if err != nil {
		return nil, err
	}
	b := make([]byte, n)
	got, err := segfile.ReadFull(f, b, 0, false)
	return b[:got], errors.Join(err, f.Close())
}

// Salvage calls found for each probable payload in a report's damaged bytes, and returns the count.
// The payloads are unverified.
func Salvage(fsys vfs.FS, r Report, found func(payload []byte) error) (int, error) {
	if r.Kept == 0 {
		return 0, nil
	}
	b, err := readFile(fsys, path.Join(Dir, r.Name+bytesSuffix), min(r.Kept, segment.MaxGroupBytes))
	if err != nil {
		return 0, fmt.Errorf("wab: salvage: %w", err)
	}
	count := 0
	for _, payload := range segment.Salvage(b) {
		if err := found(payload); err != nil {
			return count, err
		}
		count++
	}
	return count, nil
}
