package drain

import (
	"slices"
	"time"

	"github.com/weir-agent/weir/drain/internal/lane"
	"github.com/weir-agent/weir/drain/internal/retry"
	"github.com/weir-agent/weir/drain/internal/route"
	"github.com/weir-agent/weir/drain/internal/send"
	"github.com/weir-agent/weir/drain/internal/source"
	"github.com/weir-agent/weir/internal/order"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// maxScanned limits the records that a scan notes, and so its memory.
const maxScanned = 64 << 10

// keyScanner finds records beyond the window that are the first of their key. Only those may be sent ahead. A shard
// needs them as probes while a lane keeps failing, and to pass a window that is full of records that wait.
type keyScanner struct {
	pending *pending
	loop    *send.Loop
	log     *source.Log
	router  *route.Router
	retries *retry.Queue

	scan *keyScan // see current
}

// keyScan is one reading of the log from the end of the window.
type keyScan struct {
	version uint64 // of the window's keys
	reading bool
	retryAt time.Time // after a read error
	at      wab.Position
	seen    map[order.ID]bool
	firsts  []scanned // in the order of the log
}

// scanned is a record of a lane with keys.
type scanned struct {
	span   wab.Range
	key    order.ID
	stream route.Stream
}

// current returns the scan, or nil if there is none. Acknowledging any record with a key outdates a scan.
func (k *keyScanner) current() *keyScan {
	if k.scan == nil || k.scan.version != k.pending.keys.Version() {
		return nil
	}
	return k.scan
}

func (k *keyScanner) isReading() bool {
	scan := k.current()
	return scan != nil && scan.reading
}

// step advances the scan if one is needed.
func (k *keyScanner) step(now time.Time) time.Time {
	k.scan = k.current()
	if !k.router.Plan.Keyed() || !k.retries.Loaded() {
		return time.Time{}
	}
	failing, blocked := k.reasonsToScan()
	if !failing && !blocked {
		return time.Time{}
	}
	if k.scan == nil {
		k.scan = &keyScan{version: k.pending.keys.Version(), seen: map[order.ID]bool{}}
	}
	if k.scan.reading {
		return time.Time{}
	}
	if k.scan.retryAt.After(now) {
		return k.scan.retryAt
	}
	if !blocked || !k.admitFirst(k.scan) {
		k.readMore(k.scan)
	}
	if blocked {
		return now.Add(bypassInterval) // nothing else would notice a new record
	}
	return time.Time{}
}

// reasonsToScan reports whether a lane with keys keeps failing, and whether the window is full while none works.
func (k *keyScanner) reasonsToScan() (failing, blocked bool) {
	working := false
	for _, l := range k.pending.lanes.All() {
		if l.Rule().Keyed() && k.pending.outbox.hasLane(l) {
			failing = failing || l.KeepsFailing()
			working = working || !l.Stall().Active()
		}
	}
	return failing, !working && k.pending.usage().crowded()
}

// readMore starts to read the next part of the log.
func (k *keyScanner) readMore(scan *keyScan) {
	unread := wab.Range{From: source.Later(scan.at, k.pending.tracker.Read()), To: k.log.End()}
	if !unread.From.Before(unread.To) || len(scan.firsts) >= maxScanned {
		return
	}
	var read []scanned
	var end wab.Position
	scan.reading = true
	k.loop.Background(func() (err error) {
		end, err = k.log.Search(unread, func(one source.List) bool {
			if of := k.router.StreamOf(&one.Records[0]); of.Rule.Keyed() {
				read = append(read, scanned{one.Spans[0], k.router.Keys.IDOf(&one.Records[0], one.Shard, of), of})
			}
			return true
		})
		return err
	}, func(err error) { // the batcher reports a read error when it gets there
		scan.reading = false
		scan.at = end
		if err != nil || end == unread.From {
			scan.retryAt = time.Now().Add(source.RetryDelay)
		}
		for _, one := range read {
			if k.pending.tracker.IsAcked(one.span.From) || scan.seen[one.key] {
				continue
			}
			scan.firsts = append(scan.firsts, one)
			scan.seen[one.key] = one.key != 0
		}
	})
}

// maySendAhead reports whether a record that the scan has noted is still unread, and the first of its key.
func (k *keyScanner) maySendAhead(r scanned) bool {
	if k.pending.tracker.HasRead(r.span.From) || k.pending.tracker.IsAcked(r.span.From) {
		return false
	}
	_, inStore := k.retries.FirstInStore(r.stream.In(k.log.Number()), r.key)
	return !inStore && !k.pending.keys.Has(r.key)
}

// admitFirst starts to read the next record that could pass a crowded window, and reports whether there is one.
func (k *keyScanner) admitFirst(scan *keyScan) bool {
	i := slices.IndexFunc(scan.firsts, func(r scanned) bool {
		return k.maySendAhead(r) && !k.pending.lanes.Of(r.stream).Stall().Active()
	})
	if i < 0 {
		return false
	}
	next := scan.firsts[i]
	var found source.List
	scan.reading = true
	k.loop.Background(func() (err error) {
		found, _, err = k.log.Find(next.span, func(*record.Record, wab.Position) bool { return true })
		return err
	}, func(error) {
		scan.reading = false
		switch {
		case found.Len() == 0:
			scan.retryAt = time.Now().Add(source.RetryDelay)
		case scan == k.current() && k.maySendAhead(next):
			found.Keys = []order.ID{next.key}
			scan.firsts = slices.Delete(scan.firsts, i, i+1)
			k.pending.admitAhead(found)
		}
	})
	return true
}

// firstOfKeys returns the records of l that no earlier record with their key keeps from being a probe.
func (k *keyScanner) firstOfKeys(l *lane.Lane) tally.Ranges {
	var spans []wab.Range
	for _, p := range k.pending.outbox.inStage(ready) {
		if p.lane != l {
			continue
		}
		for i, mustWait := range k.pending.mustWait(l, p.List) {
			key, span := p.Keys[i], p.Spans[i]
			if key == 0 || !mustWait && k.pending.keys.IsFirst(key, span) {
				spans = append(spans, span)
			}
		}
	}
	if scan := k.current(); scan != nil {
		for _, r := range scan.firsts {
			if r.stream == l.Stream() && k.maySendAhead(r) {
				spans = append(spans, r.span)
			}
		}
	}
	return tally.Union(spans)
}

// searchedUpTo returns how far the candidates for a probe of l are known, given the end of the log.
func (k *keyScanner) searchedUpTo(l *lane.Lane, end wab.Position) wab.Position {
	scan, read := k.current(), k.pending.tracker.Read()
	switch {
	case !l.Rule().Keyed(), scan != nil && len(scan.firsts) >= maxScanned:
		return end
	case scan == nil:
		return source.Earlier(end, read)
	}
	return source.Earlier(end, source.Later(read, scan.at))
}
