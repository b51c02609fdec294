package chain

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"time"

	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/wab/vfs"
)

// SumOf returns the sum of the first size bytes of a file.
func SumOf(f vfs.File, size int64) (s Sum, err error) {
	h := sha256.New()
	n, err := io.CopyBuffer(onlyWriter{h}, io.NewSectionReader(f, 0, size), make([]byte, 256<<10))
	if err == nil && n < size {
		err = io.ErrUnexpectedEOF
	}
	return Sum(h.Sum(nil)), err
}

// onlyWriter hides any ReadFrom method, so that io.CopyBuffer uses the given buffer.
type onlyWriter struct{ io.Writer }

// Verify compares a shard's sealed segments with its chain, and describes each fault. Faults
// recorded in the chain itself, such as a segment missing at startup, are included only if they
// come after since, a saved head. A zero since includes all of them. Verify changes nothing, and is
// safe while the log is open.
func Verify(fsys vfs.FS, shard int, since Sum) (faults []string, err error) {
	dir := segfile.ShardDir(shard)
	before, err := Read(fsys, dir)
	if err != nil {
		return brokenOr(err)
	}
	found, err := compare(fsys, dir, &before)
	if err != nil {
		return nil, err
	}
	// Ignore segments that the log sealed or removed during the comparison.
	now, err := Read(fsys, dir)
	if err != nil {
		return brokenOr(err)
	}
	last, was := now.Last(), before.Last()
	for number, fault := range found {
		if last[number] == was[number] {
			faults = append(faults, fault)
		}
	}
	slices.Sort(faults)
	return append(now.recordedFaults(dir, since), faults...), nil
}

func brokenOr(err error) ([]string, error) {
	if broken := (*BrokenError)(nil); errors.As(err, &broken) {
		return []string{broken.Error()}, nil
	}
	return nil, err
}

// Has reports whether a saved head is part of the chain.
func (c *Chain) Has(head Sum) bool {
	return head == c.Base || slices.ContainsFunc(c.Entries, func(e Entry) bool { return e.Link == head })
}

// recordedFaults describes the Found and Missing entries after since.
func (c *Chain) recordedFaults(dir string, since Sum) (faults []string) {
	entries := c.Entries
	if i := slices.IndexFunc(entries, func(e Entry) bool { return e.Link == since }); i >= 0 {
		entries = entries[i+1:]
	} else if c.Before == 0 { // segments that predate the chain are expected
		i := slices.IndexFunc(entries, func(e Entry) bool { return e.Kind != Found })
		entries = entries[max(i, 0):]
		if i < 0 {
			entries = nil
		}
	}
	for _, e := range entries {
		at := time.Unix(0, e.Time).UTC().Format(time.RFC3339)
		name := dir + "/" + segfile.Name{Number: e.Number, Run: e.Run, Suffix: segfile.SealedSuffix}.Stem()
		switch e.Kind {
		case Found:
			faults = append(faults,
				fmt.Sprintf("%s: was added: found at startup at %s, but not sealed by weir",
					name, at))
		case Missing:
			faults = append(faults, fmt.Sprintf("%s: was removed: missing at startup at %s, but not delivered",
				name, at))
		}
	}
	return faults
}

// compare checks the files against c, and returns the faults by segment number.
func compare(fsys vfs.FS, dir string, c *Chain) (map[uint64]string, error) {
	entries, err := fsys.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("chain: %w", err)
	}
	last, faults, seen := c.Last(), map[uint64]string{}, map[uint64]bool{}
	owner := map[Sum]uint64{}
	for _, e := range c.Entries {
		if e.Present() {
			owner[e.Sum] = e.Number
		}
	}
	for _, file := range entries {
		name, ok := segfile.ParseName(file.Name)
		if !ok {
			continue
		}
		seen[name.Number] = true
		if name.Suffix != segfile.SealedSuffix {
			continue // not sealed yet, or already a spare
		}
		path := dir + "/" + file.Name
		sum, err := sumOfName(fsys, path, file.Size)
		if errors.Is(err, fs.ErrNotExist) {
			seen[name.Number] = false
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("chain: read %s: %w", path, err)
		}
		e, known := last[name.Number]
		other, has := owner[sum]
		switch {
		case !known:
			faults[name.Number] = path + ": was added: not sealed by weir"
		case e.Present() && e.Sum == sum && e.Run == name.Run:
		case has && other != name.Number:
			faults[name.Number] = fmt.Sprintf("%s: was swapped: it has the contents of segment %d", path, other)
		case !e.Present() && has: // weir stopped while removing it
		default:
			faults[name.Number] = path + ": was changed"
		}
	}
	for number, e := range last {
		if e.Present() && !seen[number] {
			stem := segfile.Name{Number: number, Run: e.Run}.Stem()
			faults[number] = fmt.Sprintf("%s/%s: was removed, but not by weir", dir, stem)
		}
	}
	return faults, nil
}

func sumOfName(fsys vfs.FS, name string, size int64) (Sum, error) {
	f, err := fsys.OpenRead(name)
	if err != nil {
		return Sum{}, err
	}
	defer f.Close() // read only
	return SumOf(f, size)
}
