package retry

import (
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
)

// maxCached limits the payload bytes in the caches of all lanes.
const maxCached = 32 << 20

// cached returns the letters of the leading entries that have been read, and that nobody has dropped since.
func (d *disk) cached(l *lane, entries []*entry) (letters []*deadletter.Letter) {
	for _, e := range entries {
		letter := l.cache[e.Key]
		if letter == nil || !d.store.Has(letter.ID) {
			break
		}
		letters = append(letters, letter)
	}
	return letters
}

// cacheBytes returns the limit for the cache of one lane.
func (d *disk) cacheBytes() int {
	return min(d.sender.Router.Batch.Bytes, maxCached/len(d.index.lanes))
}

// readDue reads the next letters of l into the cache, unless another job is running.
func (d *disk) readDue(l *lane, now time.Time) {
	if d.busy {
		return
	}
	l.cache = nil // so that none of these is sent meanwhile
	share := d.cacheBytes()
	entries := d.keys.dueInTurn(l, d.sender.Router.Batch.Records, now)
	refs := make([]deadletter.Ref, len(entries))
	for i, e := range entries {
		refs[i] = e.Key
	}
	for _, next := range d.keys.followers(l, entries, d.sender.Router.Batch.Records-len(entries)) {
		refs = append(refs, next.Value.ref)
	}
	var letters []*deadletter.Letter
	d.job(func() (err error) {
		letters, err = d.store.ReadWaiting(refs, share)
		return err
	}, func(err error, now time.Time) {
		l.cache = map[deadletter.Ref]*deadletter.Letter{}
		for i, letter := range letters {
			if letter != nil {
				l.cache[refs[i]] = letter
				continue
			}
			if isFollower := i >= len(entries); isFollower {
				continue
			}
			if err != nil {
				d.keys.leave(refs[i], unreadable)
			} else {
				d.keys.leave(refs[i], final) // or dropped
			}
			d.shards.Wake()
			d.scanLater(now)
		}
		if err != nil {
			l.readFailed(now)
		}
	})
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
		l.cache = make(map[deadletter.Ref]*deadletter.Letter, len(letters))
		for i, letter := range letters {
			if letter == nil { // it has left the store, or cannot be read at present
				d.scanLater(now)
				continue
			}
			if _, known := d.index.letters[refs[i]]; known {
				continue
			}
			l.cache[refs[i]] = letter
			d.index.schedule(l, waitingOf(letter, l.stream.Rule, now))
		}
		if err != nil {
			l.readFailed(now)
		}
	})
}

// dropCache frees the cache of a lane with nothing due, unless a pending write will make the next letters of keys due.
func (d *disk) dropCache(l *lane) {
	followersAreNext := l.stream.Rule.Keyed() && !d.changes.empty()
	if !followersAreNext {
		l.cache = nil
	}
}
