package wab

import (
	"errors"
	"fmt"
	"time"

	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/wab/internal/progress"
	"github.com/weir-agent/weir/wab/record"
)

// unsettled is the progress of a shard's writers that is not on stable storage yet. It is part of
// the committer, and guarded by mu.
type unsettled struct {
	// numbered holds the groups that carry such progress, in order. All are in one file, so a crash
	// or a failure takes a suffix of each writer's records.
	numbered []*group
	pending  map[progress.Key]pendingEntry // each writer's latest entry in those groups
	// spareEntries is the emptied progress of a synced group, for the next group to fill.
	spareEntries []progress.Entry
	// doubted holds the writers whose nacked records may be in a retired file, with the last such number.
	doubted map[progress.Key]uint64
	// upgrading is the segment whose header is being rewritten, or nil.
	upgrading *segmentFile
}

type pendingEntry struct {
	progress.Entry
	group *group
}

// judge applies the table in wab/README.md, "Progress", to count records. last is the writer's
// latest entry. It returns how many of the records the log has already, and whether it may have more.
func judge(n Numbering, count int, last progress.Entry, claim uint64) (repeated int, uncertain bool, err error) {
	foreign := last.Number > 0 && last.Token != n.Token
	switch gap := n.First-1 > last.Number; {
	case claim != 0 && claim != n.Token, foreign && n.First <= last.Number:
		return 0, false, ErrFenced
	case (gap || foreign) && !n.Oldest:
		return 0, false, ErrOutOfOrder
	case gap:
		return 0, n.Resent, nil
	}
	return int(min(last.Number-(n.First-1), uint64(count))), false, nil
}

// appendNumberedLocked adds the payloads that the log lacks to as many groups as they need, or to one
// if they have a value. Whenever it has released mu it judges them again, because another connection
// may have sent the same ones, or a group may have failed.
func (c *committer) appendNumberedLocked(
	n Numbering, from record.Source, d record.Durability, payloads [][]byte,
) (Receipt, error) {
	r := Receipt{commit: c, tier: d, Repeated: len(payloads)}
	key := n.Writer.key
	for added := 0; ; { // this call has added the payloads before that index
		last, claim := c.log.writers.Get(key)
		if p, ok := c.pending[key]; ok {
			last, r.group, r.fresh = p.Entry, p.group, r.fresh && p.group == r.group
		} else {
			r.group = nil
		}
		have, uncertain, err := judge(n, len(payloads), last, claim)
		if err == nil && have < added {
			err = ErrRetired
		}
		value := n.valueAfter(last, claim)
		var g *group
		if err == nil && have < len(payloads) {
			g, err = c.numberedGroupLocked(value, from, payloads[have:])
		}
		switch {
		case err != nil:
			if !errors.Is(err, ErrFenced) { // that says nothing about the storage
				c.stats.refused += uint64(len(payloads) - added)
			}
			if added > 0 && r.group != nil {
				_ = c.awaitSyncLocked(r.group) // no caller will wait for it
			}
			return Receipt{}, err
		case g != nil:
			e := progress.Entry{Key: key, Number: n.First - 1 + uint64(have), Token: n.Token, Value: value}
			added = have + c.addNumberedLocked(g, e, from, d, payloads[have:])
			r.group, r.fresh, r.Repeated = g, true, r.Repeated-(added-have)
			lastDoubted, doubted := c.doubted[key]
			r.Uncertain = r.Uncertain || uncertain || doubted
			if n.First-1+uint64(added) >= lastDoubted {
				delete(c.doubted, key)
			}
		}
		if max(have, added) == len(payloads) {
			if c.stats.repeated += uint64(r.Repeated); r.Uncertain {
				c.stats.uncertain += uint64(len(payloads) - r.Repeated)
			}
			return r, nil
		}
	}
}

// numberedGroupLocked returns a gathering group with room for the progress and the first payload, or
// for all of them if there is a value. If there is none, it works towards one, which may release mu,
// and returns nil.
func (c *committer) numberedGroupLocked(value string, from record.Source, payloads [][]byte) (*group, error) {
	bytes, _ := encodedBytes(from, payloads) // the caller has checked them
	if err := c.admitLocked(bytes); err != nil {
		return nil, err
	}
	if value == "" {
		bytes, payloads = segment.RecordBytesFrom(from, len(payloads[0])), payloads[:1]
	}
	bytes += segment.RecordBytes((&progress.Entry{Value: value}).Bytes())
	c.wantProgress = true
	g, whole := c.gather, segment.GroupOverheadBytes+bytes
	switch {
	case len(c.numbered) > 0 && c.numbered[0].file != c.active:
		_ = c.awaitSyncLocked(c.numbered[len(c.numbered)-1]) // a failure shows in the writers' progress
	case c.active != nil && !c.active.header.Progress:
		return nil, c.upgradeLocked(c.active)
	case g != nil && g.count+len(payloads) <= c.log.opts.GroupRecords &&
		c.fitsLocked(g, bytes) && g.enc.ProgressBytes() < segment.MaxProgressBytes/2:
		return g, nil
	case g != nil:
		c.flushLocked(g)
	case c.active != nil && c.active.holds(whole):
		return c.newGroupLocked(), nil
	default:
		return nil, c.preparer.rotateLocked(whole)
	}
	return nil, nil
}

// upgradeLocked gives f the version for progress, or waits for the sync turn that this needs. It
// releases mu. The two copies of the header are synced one by one, so a crash leaves one intact.
func (c *committer) upgradeLocked(f *segmentFile) (err error) {
	if c.syncing {
		c.syncOrWaitLocked()
		return nil
	}
	c.syncing, c.upgrading = true, f
	header, file := f.header, f.file
	header.Extended, header.Progress = true, true
	c.mu.Unlock()
	sector := segment.AppendHeader(nil, header)[:segment.SectorBytes]
	for _, at := range []int64{segment.SectorBytes, 0} {
		if _, err = file.WriteAt(sector, at); err == nil {
			err = file.SyncData()
		}
		if err != nil {
			break
		}
	}
	c.mu.Lock()
	c.syncing, c.upgrading = false, nil
	if err == nil {
		f.header.Extended, f.header.Progress = true, true
	} else {
		c.retireLocked(f, "write", fmt.Errorf("wab: write the header of %s: %w", f.name, err))
		err = fmt.Errorf("%w: %w", ErrRetired, err)
	}
	c.arrived.Broadcast()
	signal(c.wakeHousekeeper)
	c.handoverLocked()
	return err
}

// addNumberedLocked adds the payloads that follow the progress e, as many as fit, and returns the count.
func (c *committer) addNumberedLocked(
	g *group, e progress.Entry, from record.Source, d record.Durability, payloads [][]byte,
) (n int) {
	if e.Stamp = c.log.writers.Stamp(time.Unix(0, g.time)); e.Value != "" {
		e.Life = progress.Kept
	}
	before, reserved := g.enc.Bytes(), segment.RecordBytes(e.Bytes())
	for _, p := range payloads {
		if n > 0 && e.Value == "" && !c.fitsLocked(g, segment.RecordBytesFrom(from, len(p))+reserved) {
			break
		}
		g.enc.AddFrom(from, p)
		n, g.count, e.Number = n+1, g.count+1, e.Number+1
	}
	g.countSource(from, n)
	var buf [64]byte
	g.enc.AddProgress(e.Append(buf[:0]))
	c.chargeLocked(g, before, d)
	if len(g.progress) == 0 {
		c.numbered = append(c.numbered, g)
		g.progress, c.spareEntries = c.spareEntries, nil
	}
	g.progress = append(g.progress, e)
	if c.pending == nil {
		c.pending = map[progress.Key]pendingEntry{}
	}
	c.pending[e.Key] = pendingEntry{e, g}
	return n
}

// awaitWriterLocked waits until the writer's appends so far are synced or have failed, so that the
// table has the outcome. It reports whether no further one has begun meanwhile.
func (c *committer) awaitWriterLocked(key progress.Key) (idle bool) {
	if p, ok := c.pending[key]; ok {
		_ = c.awaitSyncLocked(p.group) // after a failure, the table has the earlier entry
	}
	_, writing := c.pending[key]
	return !writing
}

// awaitSyncLocked returns once g is synced or has failed, whatever the durability of its records.
// It may write, sync or sleep, and releases mu while it does.
func (c *committer) awaitSyncLocked(g *group) error {
	if err := c.waitLocked(g, record.Buffered); err != nil {
		return err
	}
	for g.end > g.file.synced {
		if g.file.failed != nil {
			return fmt.Errorf("%w: %w", ErrRetired, g.file.failed)
		}
		c.syncOrWaitLocked()
	}
	return nil
}

// settleProgressLocked moves the progress of the groups that are now synced to the log's table. If
// their file was retired it drops that of the others, so that their records are stored again.
func (c *committer) settleProgressLocked() {
	n := 0
	for ; n < len(c.numbered); n++ {
		g := c.numbered[n]
		synced := g.written && g.end <= g.file.synced
		if !synced && g.file.failed == nil {
			break
		}
		if c.lastNumbered = g.file.number; synced {
			c.log.writers.Apply(g.progress...)
		}
		for i := range g.progress {
			key := g.progress[i].Key
			if c.pending[key].group == g {
				delete(c.pending, key)
			}
			if !synced && g != c.gather {
				c.doubtLocked(key, g.progress[i].Number)
			}
		}
		if synced {
			c.spareEntries, g.progress = g.progress[:0], nil
		}
	}
	rest := copy(c.numbered, c.numbered[n:])
	clear(c.numbered[rest:])
	c.numbered = c.numbered[:rest]
}

func (c *committer) doubtLocked(key progress.Key, number uint64) {
	if c.doubted == nil || len(c.doubted) >= c.log.opts.MaxWriters {
		c.doubted = map[progress.Key]uint64{}
	}
	c.doubted[key] = max(c.doubted[key], number)
}

// settledThroughLocked returns the last segment whose progress is all in the log's table.
func (c *committer) settledThroughLocked() uint64 {
	switch {
	case len(c.numbered) > 0:
		return c.numbered[0].file.number - 1
	case c.active != nil:
		return c.active.number - 1
	}
	return c.lastNumbered
}
