package retry

import (
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/delivery/threshold"
)

// maxCached limits the bytes that all lanes together read at a time. A lane with keys keeps up to three reads.
const maxCached = 32 << 20

// cached returns the letters of the leading entries that have been read, and that nobody has dropped since.
func (d *disk) cached(l *lane, entries []*entry) (letters []*deadletter.Letter) {
	for _, e := range entries {
		letter := l.cache.get(e.Key)
		if letter == nil || !d.store.Has(letter.ID) {
			l.cache.drop(e.Key)
			break
		}
		letters = append(letters, letter)
	}
	return letters
}

// cacheBytes returns the limit for one read into the cache of a lane.
func (d *disk) cacheBytes() int {
	return min(d.sender.Router.Batch.Bytes, maxCached/len(d.index.lanes))
}

// readDue reads the next letters of l into the cache, unless another job is running. Each key that is moving gets an
// equal share of the read, because the letters of different keys share their files.
func (d *disk) readDue(l *lane, now time.Time) {
	if d.busy {
		return
	}
	share, batch := d.cacheBytes(), d.sender.Router.Batch.Records
	if !l.stream.Rule.Keyed() || d.cacheIsFull(l) {
		l.cache = cache{}
	}
	entries := d.keys.dueInTurn(l, batch, now)
	var refs []deadletter.Ref
	for _, e := range entries {
		if l.cache.get(e.Key) == nil {
			refs = append(refs, e.Key)
		}
	}
	due := len(refs)
	refs = append(refs, d.keys.upcoming(l, entries, max(d.index.limits.Of(threshold.LettersAhead), 2*batch))...)
	d.index.limits.Note(threshold.LettersAhead, len(refs)-due)
	if len(refs) == 0 {
		return
	}
	var letters []*deadletter.Letter
	d.job(func() (err error) {
		letters, err = d.store.ReadWaiting(refs, share)
		return err
	}, func(err error, now time.Time) {
		for i, letter := range letters {
			switch {
			case letter != nil:
				l.cache.put(refs[i], letter)
			case i < due:
				d.missing(refs[i], err, now)
			}
		}
		if err != nil {
			l.readFailed(now)
		}
	})
}

func (d *disk) cacheIsFull(l *lane) bool {
	return l.cache.bytes > 2*d.cacheBytes()+d.index.limits.Of(threshold.LettersAhead)*cachedOverhead
}

// missing handles a letter that was due, and that a read with that error has not found.
func (d *disk) missing(ref deadletter.Ref, err error, now time.Time) {
	if err != nil {
		d.keys.leave(ref, unreadable)
	} else {
		d.keys.leave(ref, final) // or dropped
	}
	d.shards.Wake()
	d.scanLater(now)
}

// readAhead reads the letters that follow a call while it is in flight, if the next call would lack some.
func (d *disk) readAhead(c attempt, now time.Time) {
	if !d.cacheIsFull(c.lane) && d.keys.lacksNext(c) {
		d.readDue(c.lane, now)
	}
}

// readPage moves up to n letters from the start of list into the schedule and the cache, unless another job is running.
func (d *disk) readPage(l *lane, list *refQueue, n int) {
	if d.busy {
		return
	}
	refs, share := list.peek(n), d.cacheBytes()
	var letters []*deadletter.Letter
	d.job(func() (err error) {
		letters, err = d.store.ReadWaiting(refs, share)
		return err
	}, func(err error, now time.Time) {
		list.drop(len(letters))
		l.cache = cache{}
		for i, letter := range letters {
			if letter == nil { // it has left the store, or cannot be read at present
				d.scanLater(now)
				continue
			}
			if _, known := d.index.letters[refs[i]]; known {
				continue
			}
			l.cache.put(refs[i], letter)
			d.index.schedule(l, waitingOf(letter, l.stream.Rule, now))
		}
		if err != nil {
			l.readFailed(now)
		}
	})
}

// dropCache frees the cache of a lane with nothing due, unless keys may continue after a pause.
func (d *disk) dropCache(l *lane) {
	if l.byKey.Len() == 0 {
		l.cache = cache{}
	}
}
