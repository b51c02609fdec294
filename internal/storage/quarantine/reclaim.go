package quarantine

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/vfs"
)

// reclaimRecords and reclaimBytes limit one batch of Reclaim.
const (
	reclaimRecords = 1000
	reclaimBytes   = 4 << 20
)

// Reclaim rereads the segments in which records were skipped as unreadable, whether or not they have
// moved to quarantine yet. It passes the records that have become readable to found, and returns their
// count. found must store them durably before returning nil, and must tolerate duplicates. Fully
// recovered segments and their reports are removed from quarantine; the rest are kept for the next
// call. If nothing says any more which records of a segment were skipped, found gets them all. codec
// may be nil.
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
	var all []string
	for _, e := range entries {
		if suffix := path.Ext(e.Name); suffix == wholeSuffix || suffix == owedSuffix {
			all = append(all, strings.TrimSuffix(e.Name, suffix))
		}
	}
	for _, r := range reports {
		if r.Unreadable {
			all = append(all, strings.TrimSuffix(strings.ReplaceAll(r.Segment, "/", "-"), segfile.SealedSuffix))
		}
	}
	slices.Sort(all)
	total := 0
	var errs []error
	for _, flat := range slices.Compact(all) {
		c := reclaim{fs: fsys, flat: flat, found: found, info: segfile.Info{Codec: codec}}
		if err := c.run(reports); err != nil {
			errs = append(errs, fmt.Errorf("wab: reclaim %s: %w", cmp.Or(c.info.Name, flat), err))
		}
		total += c.count
	}
	return total, errors.Join(errs...)
}

// reclaim is the state of rereading one segment.
type reclaim struct {
	fs      vfs.FS
	flat    string // its name in the quarantine, without a suffix
	info    segfile.Info
	found   func(shard int, records []record.Record) error
	missing []segfile.Damage // previously unreadable ranges
	bad     []segfile.Damage // ranges that are still bad
	records []record.Record
	bytes   int
	count   int
}

// locate finds the segment's file, and reports whether it is in quarantine. It tries the names in the
// order in which a file has them, so it cannot miss one that moves.
func (c *reclaim) locate() (moved bool, err error) {
	dir, stem, _ := strings.Cut(c.flat, "-")
	shard, ok := segfile.ParseShardDir(dir)
	if !ok {
		return false, fs.ErrNotExist
	}
	c.info.Shard, c.info.Address = shard, path.Join(dir, stem+segfile.SealedSuffix)
	whole := path.Join(Dir, c.flat+wholeSuffix)
	for _, c.info.Name = range []string{path.Join(dir, stem+segfile.ActiveSuffix), c.info.Address, whole} {
		var f vfs.File
		if f, err = c.fs.OpenRead(c.info.Name); err == nil {
			c.info.Bytes, err = f.Size()
			return c.info.Name == whole, errors.Join(err, f.Close())
		} else if !errors.Is(err, fs.ErrNotExist) {
			break
		}
	}
	return false, err
}

func (c *reclaim) run(reports []Report) error {
	list := path.Join(Dir, c.flat+owedSuffix)
	moved, err := c.locate()
	if errors.Is(err, fs.ErrNotExist) {
		return vfs.RemoveAny(c.fs, list)
	} else if err != nil {
		return err
	}
	skipped, err := skippedIn(reports, c.flat)
	if err != nil || !moved && len(skipped) == 0 {
		return err
	}
	if c.missing, err = owedOf(c.fs, c.flat, skipped); err != nil {
		return err
	}
	if err := c.read(); err != nil {
		return err
	}
	done := moved && len(c.bad) == 0
	if left := slices.DeleteFunc(slices.Clone(c.missing), c.recovered); !done && len(left) < len(c.missing) {
		if err := writeOwed(c.fs, c.flat, left); err != nil {
			return err
		}
	}
	for _, r := range skipped {
		if !c.recovered(r.Damage) {
			continue
		}
		if err := vfs.RemoveAny(c.fs, path.Join(Dir, r.Name+reportSuffix)); err != nil {
			return err
		}
	}
	if !done {
		return nil
	}
	if err := errors.Join(vfs.RemoveAny(c.fs, c.info.Name), c.fs.SyncDir(Dir)); err != nil {
		return err
	}
	return vfs.RemoveAny(c.fs, list)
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
	if err := c.found(c.info.Shard, c.records); err != nil {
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

// recovered reports whether every record in d has been read.
func (c *reclaim) recovered(d segfile.Damage) bool {
	return !slices.ContainsFunc(c.bad, func(b segfile.Damage) bool {
		return b.Covers(d.FirstIndex) || d.Covers(b.FirstIndex)
	})
}
