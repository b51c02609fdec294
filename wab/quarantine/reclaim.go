package quarantine

import (
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/segfile"
	"github.com/weir-agent/weir/wab/segment"
	"github.com/weir-agent/weir/wab/vfs"
)

// reclaimRecords and reclaimBytes limit one batch of Reclaim.
const (
	reclaimRecords = 1000
	reclaimBytes   = 4 << 20
)

// Reclaim rereads the quarantined segments, passes the records that have become readable to found,
// and returns their count. found must store them durably before returning nil, and must tolerate
// duplicates. Fully recovered segments and their reports are removed; the rest are kept for the
// next call. codec may be nil.
func Reclaim(fsys vfs.FS, codec *segment.Codec, found func(shard int, records []record.Record) error) (int, error) {
	entries, err := fsys.ReadDir(Dir)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, fmt.Errorf("wab: list the quarantine: %w", err)
	}
	reports, err := List(fsys)
	if err != nil {
		return 0, err
	}
	total := 0
	var errs []error
	for _, e := range entries {
		flat, ok := strings.CutSuffix(e.Name, wholeSuffix)
		if !ok {
			continue
		}
		dir, stem, _ := strings.Cut(flat, "-")
		shard, ok := segfile.ParseShardDir(dir)
		if !ok {
			continue
		}
		c := reclaim{fs: fsys, shard: shard, found: found}
		c.info = segfile.Info{
			Name: path.Join(Dir, e.Name), Address: path.Join(dir, stem+segfile.SealedSuffix),
			Shard: shard, Bytes: e.Size, Codec: codec,
		}
		// List gives an unreadable report no Segment. Without it, nothing says which records are owed.
		if i := slices.IndexFunc(reports, func(r Report) bool {
			return r.Segment == "" && strings.HasPrefix(r.Name, flat+"-")
		}); i >= 0 {
			errs = append(errs, fmt.Errorf("wab: reclaim %s: %s: %s", c.info.Name, reports[i].Name, reports[i].Reason))
			continue
		}
		for _, r := range reports {
			if r.Segment == c.info.Address && r.Unreadable {
				c.missing = append(c.missing, r)
			}
		}
		n, err := c.run()
		total += n
		errs = append(errs, err)
	}
	return total, errors.Join(errs...)
}

// reclaim is the state of rereading one segment.
type reclaim struct {
	fs      vfs.FS
	info    segfile.Info
	shard   int
	found   func(shard int, records []record.Record) error
	missing []Report         // previously unreadable ranges
	bad     []segfile.Damage // ranges that are still bad
	records []record.Record
	bytes   int
	count   int
}

func (c *reclaim) run() (int, error) {
	err := c.read()
	if err != nil {
		return c.count, fmt.Errorf("wab: reclaim %s: %w", c.info.Name, err)
	}
	for _, r := range c.missing {
		if c.stillBad(r.Damage) {
			continue
		}
		if err := vfs.RemoveAny(c.fs, path.Join(Dir, r.Name+reportSuffix)); err != nil {
			return c.count, fmt.Errorf("wab: remove a report: %w", err)
		}
	}
	if len(c.bad) > 0 {
		return c.count, nil
	}
	if err := errors.Join(vfs.RemoveAny(c.fs, c.info.Name), c.fs.SyncDir(Dir)); err != nil {
		return c.count, fmt.Errorf("wab: remove %s: %w", c.info.Name, err)
	}
	return c.count, nil
}

func (c *reclaim) read() error {
	var err error
	if c.info, err = segfile.Open(c.fs, c.info); err != nil {
		return err
	}
	if _, err := segfile.Walk(c.fs, c.info, c.item); err != nil {
		return err
	}
	return c.flush()
}

// item is the callback for segfile.Walk.
func (c *reclaim) item(r *record.Record, d *segfile.Damage) error {
	if d != nil {
		c.bad = append(c.bad, *d)
		return nil
	}
	if !c.wasMissing(r.Index) {
		return nil
	}
	kept := *r
	kept.Payload = append([]byte(nil), r.Payload...)
	c.records = append(c.records, kept)
	if c.bytes += len(kept.Payload); len(c.records) < reclaimRecords && c.bytes < reclaimBytes {
		return nil
	}
	return c.flush()
}

func (c *reclaim) flush() error {
	if len(c.records) == 0 {
		return nil
	}
	if err := c.found(c.shard, c.records); err != nil {
		return err
	}
	c.count += len(c.records)
	c.records, c.bytes = nil, 0
	return nil
}

func (c *reclaim) wasMissing(index uint64) bool {
	for _, r := range c.missing {
		if r.Covers(index) {
			return true
		}
	}
	return false
}

// stillBad reports whether any record in d is still unreadable.
func (c *reclaim) stillBad(d segfile.Damage) bool {
	for _, b := range c.bad {
		if b.Covers(d.FirstIndex) || d.Covers(b.FirstIndex) {
			return true
		}
	}
	return false
}
