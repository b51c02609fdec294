package shard

import (
	"slices"
	"time"

	"github.com/weir-agent/weir/drain/internal/lane"
	"github.com/weir-agent/weir/drain/internal/retry"
	"github.com/weir-agent/weir/drain/internal/route"
	"github.com/weir-agent/weir/drain/internal/send"
	"github.com/weir-agent/weir/drain/internal/source"
	"github.com/weir-agent/weir/drain/internal/wait"
	"github.com/weir-agent/weir/internal/delivery/order"
	"github.com/weir-agent/weir/internal/delivery/threshold"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// scanner finds records beyond the window that are the first of their key. Only those may be sent ahead. A shard
// needs them as probes while a lane keeps failing, and to pass a window that is full of records that wait. A stream
// without keys counts as one key.
type scanner struct {
	bypass  *bypass
	pending *pending
	loop    *send.Loop
	log     *source.Log
	router  *route.Router
	retries *retry.Queue

	scan *logScan // see current
}

// logScan is one reading of the log from the end of the window.
type logScan struct {
	version uint64 // of the window's keys
	reading bool
	retryAt time.Time // after a read error
	at      wab.Position
	seen    map[streamKey]bool
	firsts  []scanned // in the order of the log
}

// scanned is a record beyond the window.
type scanned struct {
	span wab.Range
	streamKey
}

type streamKey struct {
	key    order.ID
	stream route.Stream
}

// current returns the scan, or nil if there is none. Acknowledging any record with a key outdates a scan.
func (k *scanner) current() *logScan {
	if k.scan == nil || k.scan.version != k.pending.keys.Version() {
		return nil
	}
	return k.scan
}

func (k *scanner) isReading() bool {
	scan := k.current()
	return scan != nil && scan.reading
}

// step advances the scan if one is needed.
func (k *scanner) step(now time.Time) time.Time {
	k.scan = k.current()
	failing, blockedAt := k.reasonsToScan(now)
	blocked := !blockedAt.IsZero() && !blockedAt.After(now)
	if !failing && !blocked {
		return blockedAt
	}
	if k.scan == nil || slices.ContainsFunc(k.scan.firsts, k.hidesItsStream) {
		k.scan = &logScan{version: k.pending.keys.Version(), seen: map[streamKey]bool{}}
	}
	if k.scan.reading {
		return time.Time{}
	}
	if k.scan.retryAt.After(now) {
		return k.scan.retryAt
	}
	if !blocked || !k.hasRoomAhead() || !k.admitFirst(k.scan) {
		k.readMore(k.scan)
	}
	if blocked {
		return now.Add(bypassInterval) // nothing else would notice a new record
	}
	return time.Time{}
}

// reasonsToScan reports whether a lane with keys keeps failing. blockedAt, unless it is zero, is from when the window
// counts as full of records that do not move.
func (k *scanner) reasonsToScan(now time.Time) (failing bool, blockedAt time.Time) {
	w := k.pending
	if !k.router.Plan.Keyed() {
		if k.bypass.needsAnotherStream() {
			blockedAt = now
		}
		return false, blockedAt
	}
	if !k.retries.Loaded() {
		return false, time.Time{}
	}
	blockedAt = now
	for _, l := range w.lanes.All() {
		if l.Rule().Keyed() && w.outbox.hasLane(l) {
			failing = failing || l.KeepsFailing()
			blockedAt = wait.Latest(blockedAt, l.LastAccepted().Add(slowAfter))
		}
	}
	if slices.ContainsFunc(w.outbox.all, k.needsNoOthers) || !w.usage().crowded() {
		return failing, time.Time{}
	}
	return failing, blockedAt
}

// needsNoOthers reports whether p makes a record from beyond the window useless: it will soon make room, or waits
// for something that such a record would wait for too.
func (k *scanner) needsNoOthers(p *subBatch) bool {
	l := p.lane
	if !l.Rule().Keyed() || l.Stall().Active() {
		return false
	}
	return p.untried() || p.spilling() || !l.SparesOtherKeys()
}

// readMore starts to read the next part of the log.
func (k *scanner) readMore(scan *logScan) {
	unread := wab.Range{From: source.Later(scan.at, k.pending.tracker.Read()), To: k.log.End()}
	if !unread.From.Before(unread.To) || k.router.Thresholds.Reaches(threshold.ScannedRecords, len(scan.firsts)) {
		return
	}
	var read []scanned
	var end wab.Position
	scan.reading = true
	k.loop.Background(func() (err error) {
		end, err = k.log.Scan(unread, func(one source.List) bool {
			of := k.router.StreamOf(&one.Records[0])
			key := k.router.Keys.IDOf(&one.Records[0], one.Shard, of)
			read = append(read, scanned{one.Spans[0], streamKey{key, of}})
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
			if k.pending.tracker.IsAcked(one.span.From) || scan.seen[one.streamKey] {
				continue
			}
			scan.firsts = append(scan.firsts, one)
			lacksKey := one.stream.Rule.Keyed() && one.key == 0
			scan.seen[one.streamKey] = !lacksKey
		}
	})
}

// maySendAhead reports whether a record that the scan has noted is still unread, and the first of its key.
func (k *scanner) maySendAhead(r scanned) bool {
	switch {
	case k.isTaken(r):
		return false
	case !r.stream.Rule.Keyed():
		return k.isAbsent(r.stream)
	}
	letter := k.retries.FirstInStore(r.stream.In(k.log.Number()), r.key)
	return letter.State == retry.NotInStore && !k.pending.keys.Has(r.key)
}

func (k *scanner) isTaken(r scanned) bool {
	return k.pending.tracker.HasRead(r.span.From) || k.pending.tracker.IsAcked(r.span.From)
}

// isAbsent reports whether neither the outbox nor a probe has a record of a stream.
func (k *scanner) isAbsent(stream route.Stream) bool {
	l := k.pending.lanes.Of(stream)
	return !k.pending.outbox.hasLane(l) && l.ProbePhase() == lane.NoProbe
}

// hidesItsStream reports whether the scan has skipped records of a stream without keys that is now wanted.
func (k *scanner) hidesItsStream(r scanned) bool {
	return !r.stream.Rule.Keyed() && k.isTaken(r) && k.isAbsent(r.stream)
}

// hasRoomAhead reports whether the records that were admitted ahead leave room for another. In an outage each of them
// fails and stays, so further keys must make do with probes, which keep nothing in memory.
func (k *scanner) hasRoomAhead() bool {
	bytes := 0
	for _, p := range k.pending.outbox.all {
		if p.batch != k.pending.fresh && !k.pending.tracker.HasRead(p.Start()) {
			bytes += p.Size().Bytes
		}
	}
	return bytes < max(k.pending.limit(threshold.WindowBytes)/4, k.router.Batch.Bytes)
}

// admitFirst starts to read the next record that could pass a crowded window, and reports whether there is one.
func (k *scanner) admitFirst(scan *logScan) bool {
	i := slices.IndexFunc(scan.firsts, func(r scanned) bool {
		isStalled := r.stream.Rule.Keyed() && k.pending.lanes.Of(r.stream).Stall().Active()
		return k.maySendAhead(r) && !isStalled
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
			if next.stream.Rule.Keyed() {
				found.Keys = []order.ID{next.key}
				scan.firsts = slices.Delete(scan.firsts, i, i+1)
			}
			k.pending.admitAhead(found)
		}
	})
	return true
}

// firstOfKeys returns the records of l that no earlier record with their key keeps from being a probe.
func (k *scanner) firstOfKeys(l *lane.Lane) tally.Ranges {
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
func (k *scanner) searchedUpTo(l *lane.Lane, end wab.Position) wab.Position {
	scan, read := k.current(), k.pending.tracker.Read()
	switch {
	case !l.Rule().Keyed(), scan != nil && k.router.Thresholds.Reaches(threshold.ScannedRecords, len(scan.firsts)):
		return end
	case scan == nil:
		return source.Earlier(end, read)
	}
	return source.Earlier(end, source.Later(read, scan.at))
}
