package weidasource

import (
	"errors"

	"github.com/weir-agent/weir/internal/format/uplink"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// upgradeSegments is how many of the newest segments an upgrade reads, which bounds the time of that start.
const upgradeSegments = 8

// upgradeRanges replaces the progress of version 1, which has a writer with ranges of positions for each peer and
// segment. Positions prove nothing, so it takes the digests from the records of those writers that the log still has.
func upgradeRanges(log *wab.Shard, owner string, to *digestFile) error {
	u := upgrade{owner: owner, writers: map[wab.Writer]bool{}, to: to}
	var forget []wab.Progress
	for _, p := range log.Progress(owner) {
		u.writers[p.Writer] = true
		forget = append(forget, wab.Progress{Writer: p.Writer})
	}
	if len(forget) == 0 {
		return nil
	}
	newest := log.Stats().Committed.Segment
	reader := log.NewReader(wab.Position{Segment: newest - min(newest, upgradeSegments)})
	defer reader.Close() // read only
	for {
		stored, err := reader.Next(nil, 4*pageRecords, runBytes, wab.Position{})
		if err := errors.Join(err, u.add(stored)); err != nil {
			return err
		}
		if len(stored) == 0 {
			break
		}
	}
	if err := to.sync(); err != nil {
		return err
	}
	return log.SetProgress(forget...)
}

type upgrade struct {
	owner     string
	writers   map[wab.Writer]bool
	to        *digestFile
	envelopes uplink.Envelopes
	digester  digester
}

func (u *upgrade) add(stored []record.Record) error {
	var records []uplink.Record
	for i := range stored {
		if r, err := u.envelopes.Parse(stored[i].Payload); err == nil { // the others are of other sources
			records = append(records, r)
		}
	}
	for len(records) > 0 {
		n := 1
		for n < len(records) && follows(&records[n], &records[n-1]) {
			n++
		}
		if u.writers[wab.NewWriter(u.owner, records[0].Peer+"\n"+records[0].Segment)] {
			if err := u.to.add(u.digester.of(records[:n], noAudience)); err != nil {
				return err
			}
		}
		records = records[n:]
	}
	return nil
}
