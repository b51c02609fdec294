package weidasource

import (
	"cmp"
	"fmt"
	"log/slog"
	"slices"
	"sync"

	"github.com/weir-agent/weir/sources"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// A position does not identify a record: a machine that is restored from a snapshot gives new records the positions
// of old ones. The hub therefore keeps a digest of each record, and judges each record by itself, whatever batch it
// arrives in and whichever route it has taken (see routes.go):
//
//	the record's digest is                 the hub             and confirms
//	in the digest file                     drops the record    at once
//	in an append that awaits its sync      drops the record    if that append succeeds
//	different, evicted or unreadable       appends it          if its own append succeeds
//
// Nothing is lost, because a digest enters the file only after its record is on stable storage. A stale, torn or
// missing page of the file can cause a duplicate, but cannot match a record that was never stored.
//
// Nothing is duplicated by a crash, because each append has its digests in the same write as its records, as the
// progress of a writer. A start copies the progress of all writers to the file. A writer is used again only when the
// file no longer depends on it:
//
//	writer      event                                    next state
//	free        an append takes it                       pending
//	pending     the append fails                         free
//	pending     it succeeds; the digests are written     unsynced
//	unsynced    the file is synced                       free

const (
	// syncEvery is how many appends share one sync of the digest file.
	syncEvery = 256
	// maxFreeWriters limits the writers that remain after a burst of appends.
	maxFreeWriters = 8 * syncEvery
)

// known is the records that the hub has stored. It is safe for concurrent use.
type known struct {
	log    *wab.Shard
	owner  string
	logger *slog.Logger

	group          *Group // its lock guards the fields below
	file           *digestFile
	failing        bool                        // a failure of the file has been logged since its last sync
	number         uint64                      // of the last record; all writers share it, so it orders their values
	pending        map[uint64][]*pendingAppend // by pageID.positions
	free, unsynced []wab.Writer
}

type pendingAppend struct {
	digests
	writer wab.Writer
	wait   func() error
}

func openKnown(hub Hub, owner string) *known {
	k := &known{
		log: hub.Log, owner: owner + " digests", logger: hub.Logger, group: cmp.Or(hub.Group, new(Group)),
		file: openDigestFile(hub.Data, hub.Name), pending: map[uint64][]*pendingAppend{},
	}
	k.group.mu.Lock()
	defer k.group.mu.Unlock()
	k.group.members = append(k.group.members, k)
	stored := hub.Log.Progress(k.owner)
	slices.SortFunc(stored, func(a, b wab.Progress) int { return cmp.Compare(a.Number, b.Number) })
	for _, p := range stored {
		k.number = p.Number
		k.unsynced = append(k.unsynced, p.Writer)
		if d, ok := parseDigests(p.Value); ok {
			k.reportLocked(k.file.add(d))
		}
	}
	k.reportLocked(upgradeRanges(hub.Log, owner, k.file))
	return k
}

// appendNew appends the payloads that are not stored yet. d has an entry for each, and both are overwritten. The
// caller must call the result, which succeeds once all of the records are on stable storage.
func (k *known) appendNew(log sources.Log, d digests, c copies, payloads [][]byte) (func() error, error) {
	k.group.mu.Lock()
	defer k.group.mu.Unlock()
	var found [pageRecords]bool // by index in d.entries
	for _, member := range k.group.members {
		member.findStoredLocked(d, c, member == k, &found)
	}
	var awaited []*pendingAppend
	for _, member := range k.group.members {
		awaited = append(awaited, member.findPendingLocked(d, c, member == k, &found)...)
	}
	fresh := 0
	for i, e := range d.entries {
		if !found[i] {
			d.entries[fresh] = e
			payloads[fresh] = payloads[i]
			fresh++
		}
	}
	if fresh > 0 {
		d.entries = d.entries[:fresh]
		own, err := k.appendLocked(log, d, payloads[:fresh])
		if err != nil {
			return nil, err
		}
		awaited = append(awaited, own)
	}
	return func() (err error) {
		for _, p := range awaited {
			err = cmp.Or(err, p.wait())
		}
		return err
	}, nil
}

// findStoredLocked marks the entries of d whose records are in the digest file.
func (k *known) findStoredLocked(d digests, c copies, sameSource bool, found *[pageRecords]bool) {
	if k.file.closed && !sameSource {
		return
	}
	pages, err := k.file.alike(d.page)
	k.reportLocked(err)
	for _, id := range pages {
		if !c.mayBeIn(id, sameSource) {
			continue
		}
		stored, err := k.file.read(id)
		k.reportLocked(err)
		for i, e := range d.entries {
			found[i] = found[i] || stored.has(e.moved(d.page, id))
		}
	}
}

// findPendingLocked marks the further entries of d whose records await their sync, and returns those appends.
func (k *known) findPendingLocked(d digests, c copies, sameSource bool, found *[pageRecords]bool) []*pendingAppend {
	var awaited []*pendingAppend
	for _, p := range k.pending[d.page.positions] {
		if !c.mayBeIn(p.page, sameSource) {
			continue
		}
		hasSome := false
		for i, e := range d.entries {
			if !found[i] && p.has(e.moved(d.page, p.page)) {
				found[i] = true
				hasSome = true
			}
		}
		if hasSome {
			awaited = append(awaited, p)
		}
	}
	return awaited
}

func (k *known) appendLocked(log sources.Log, d digests, payloads [][]byte) (*pendingAppend, error) {
	p := &pendingAppend{digests: d, writer: k.takeWriterLocked()}
	n := wab.Numbering{Writer: p.writer, First: k.number + 1, Oldest: true, Value: d.encode()}
	k.number += uint64(len(payloads)) // also after a failure, so that the log never sees a number twice
	receipt, err := log.AppendNumbered(n, 0, record.Durable, payloads...)
	if err != nil {
		k.free = append(k.free, p.writer)
		return nil, err
	}
	p.wait = sync.OnceValue(func() error {
		err := receipt.Wait()
		k.ended(p, err)
		return err
	})
	k.pending[d.page.positions] = append(k.pending[d.page.positions], p)
	return p, nil
}

func (k *known) takeWriterLocked() wab.Writer {
	if len(k.free) == 0 {
		return wab.NewWriter(k.owner, fmt.Sprint(k.number))
	}
	w := k.free[len(k.free)-1]
	k.free = k.free[:len(k.free)-1]
	return w
}

// ended applies the outcome of an append.
func (k *known) ended(p *pendingAppend, err error) {
	k.group.mu.Lock()
	defer k.group.mu.Unlock()
	at := p.page.positions
	k.pending[at] = slices.DeleteFunc(k.pending[at], func(other *pendingAppend) bool { return other == p })
	if len(k.pending[at]) == 0 {
		delete(k.pending, at)
	}
	if err != nil {
		k.free = append(k.free, p.writer)
		return
	}
	k.reportLocked(k.file.add(p.digests))
	k.unsynced = append(k.unsynced, p.writer)
	if len(k.unsynced) >= syncEvery {
		k.syncLocked()
	}
}

// syncLocked frees the unsynced writers. It does so even if the sync fails, because their number must stay bounded.
func (k *known) syncLocked() {
	err := k.file.sync()
	k.reportLocked(err)
	k.failing = err != nil
	var surplus []wab.Progress
	for _, w := range k.unsynced {
		if len(k.free) < maxFreeWriters {
			k.free = append(k.free, w)
		} else {
			surplus = append(surplus, wab.Progress{Writer: w})
		}
	}
	k.unsynced = nil
	if len(surplus) > 0 {
		_ = k.log.SetProgress(surplus...) // it holds in memory anyway, and what a restart brings back is still true
	}
}

func (k *known) reportLocked(err error) {
	if err == nil || k.failing {
		return
	}
	k.failing = true
	k.logger.Warn("cannot use the hub's digest file, so resent records may be delivered twice; check the disk",
		"file", k.file.name, "error", err)
}

func (k *known) close() error {
	k.group.mu.Lock()
	defer k.group.mu.Unlock()
	return k.file.close()
}
