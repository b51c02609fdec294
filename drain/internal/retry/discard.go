package retry

import (
	"cmp"
	"context"
	"slices"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// discardedAtOnce limits the memory of a discard.
const discardedAtOnce = 16 << 10

// Cut says which spilled letters of a shard a discard takes. The zero value takes all.
type Cut struct {
	// Before, unless it is zero, spares the letters at or after that position.
	Before wab.Position
	// KeepBytes is how much deadletter.Amount.LogBytes may stay.
	KeepBytes int64
}

func (c Cut) spares(l *deadletter.Letter) bool {
	return c.Before != wab.Position{} && !wab.Position(placeOf(l).InLog()).Before(c.Before)
}

// Discard gives up the oldest spilled letters of each shard, and returns their number by shard. The worker notices
// that they are gone, as after a drop. It leaves the letters of the sources in reread, which would only come back.
func (q *Queue) Discard(ctx context.Context, shards Shards, cuts map[int]Cut, reread []record.Source,
) (map[int]uint64, error) {
	d := &discarder{ctx: ctx, queue: q, shards: shards, discarded: map[int]uint64{}}
	var unread error
	for letter, err := range q.store.InLogOrder(deadletter.Spilled) {
		unread = cmp.Or(unread, err)
		if err != nil || cuts[letter.Shard].spares(&letter) || slices.Contains(reread, letter.Source) {
			continue
		}
		if err := d.offer(&letter, cuts[letter.Shard]); err != nil {
			return d.discarded, err
		}
	}
	if err := d.flush(); err != nil || len(d.discarded) > 0 {
		return d.discarded, err
	}
	return d.discarded, unread
}

// discarder removes letters in chunks of one shard.
type discarder struct {
	ctx    context.Context
	queue  *Queue
	shards Shards

	shard      int
	chunk      []record.Coordinate
	chunkBytes int64 // without compression, so a chunk never frees more
	discarded  map[int]uint64
}

// offer adds a letter to the chunk, unless its shard is within the cut.
func (d *discarder) offer(l *deadletter.Letter, cut Cut) error {
	excess := func() int64 { return d.queue.store.InShard(l.Shard, deadletter.Spilled).LogBytes - cut.KeepBytes }
	mayBeEnough := cut.KeepBytes > 0 && d.chunkBytes >= excess()
	if l.Shard != d.shard || mayBeEnough || len(d.chunk) == discardedAtOnce {
		if err := d.flush(); err != nil {
			return err
		}
	}
	if excess() > 0 {
		d.shard = l.Shard
		d.chunk = append(d.chunk, l.Coordinate)
		d.chunkBytes += segment.RecordBytesFrom(l.Source, len(l.Payload))
	}
	return nil
}

func (d *discarder) flush() error {
	if len(d.chunk) == 0 {
		return nil
	}
	n, err := d.queue.discard(d.ctx, d.shards, d.chunk)
	if n > 0 {
		d.discarded[d.shard] += uint64(n)
	}
	d.chunk = nil
	d.chunkBytes = 0
	return err
}

// isFinished reports whether a letter has been delivered or has expired, and only awaits its removal.
func (q *Queue) isFinished(id record.ID) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.index.letters[deadletter.RefOf(id)].finished
}

func (q *Queue) discard(ctx context.Context, shards Shards, letters []record.Coordinate) (int, error) {
	q.removing <- struct{}{}
	defer func() { <-q.removing }()
	letters = slices.DeleteFunc(letters, func(l record.Coordinate) bool {
		return !q.store.Has(l.ID) || q.isFinished(l.ID)
	})
	ids := make([]record.ID, len(letters))
	for i := range letters {
		ids[i] = letters[i].ID
	}
	remove := func() error { return q.store.Delivered(ctx, ids...) }
	if err := shards.GivenUp(tally.Discarded, letters, remove); err != nil {
		return 0, err
	}
	return len(letters), nil
}
