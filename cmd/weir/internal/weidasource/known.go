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
// arrives in:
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

	mu             sync.Mutex
	file           *digestFile
	failing        bool   // a failure of the file has been logged since its last sync
	number         uint64 // of the last record; all writers share it, so it orders their values
	pending        map[pageID][]*pendingAppend
	free, unsynced []wab.Writer
}

type pendingAppend struct {
	digests
	writer wab.Writer
	wait   func() error
}

func openKnown(hub Hub, owner string) *known {
	k := &known{
		log: hub.Log, owner: owner + " digests", logger: hub.Logger,
		file: openDigestFile(hub.Data, hub.Name), pending: map[pageID][]*pendingAppend{},
	}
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
// caller must call wait, which succeeds once all of the records are on stable storage.
func (k *known) appendNew(log sources.NumberedLog, d digests, payloads [][]byte) (wait func() error, err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	stored, err := k.file.read(d.page)
	k.reportLocked(err)
	pending := k.pending[d.page]
	var awaited []*pendingAppend
	fresh := 0
	for i, e := range d.entries {
		if stored.has(e) {
			continue
		}
		first := slices.IndexFunc(pending, func(p *pendingAppend) bool { return p.has(e) })
		if first < 0 {
			d.entries[fresh] = e
			payloads[fresh] = payloads[i]
			fresh++
		} else if !slices.Contains(awaited, pending[first]) {
			awaited = append(awaited, pending[first])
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

func (k *known) appendLocked(log sources.NumberedLog, d digests, payloads [][]byte) (*pendingAppend, error) {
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
	k.pending[d.page] = append(k.pending[d.page], p)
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
	k.mu.Lock()
	defer k.mu.Unlock()
	k.pending[p.page] = slices.DeleteFunc(k.pending[p.page], func(other *pendingAppend) bool { return other == p })
	if len(k.pending[p.page]) == 0 {
		delete(k.pending, p.page)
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
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.file.close()
}
