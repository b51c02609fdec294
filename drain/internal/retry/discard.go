package retry

import (
	"cmp"
	"context"
	"slices"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab/record"
)

// discardedAtOnce limits the memory of a discard.
const discardedAtOnce = 16 << 10

// Discard gives up letters that are backlog, first those that were stored first, until about keepBytes of them are
// left. It returns their number by shard. The worker notices that they are gone, as after a drop.
func (q *Queue) Discard(ctx context.Context, shards Shards, keepBytes int64) (map[int]uint64, error) {
	letters := map[int]uint64{}
	for {
		backlog := q.store.Stats().Of(deadletter.Spilled)
		if backlog.Bytes <= keepBytes {
			return letters, nil
		}
		excess := (backlog.Bytes-keepBytes)/(backlog.Bytes/backlog.Letters) + 1
		oldest, err := q.oldestBacklog(int(min(excess, discardedAtOnce)))
		if len(oldest) == 0 {
			return letters, err
		}
		for shard, ofShard := range oldest {
			n, err := q.discard(ctx, shards, ofShard)
			letters[shard] += uint64(n)
			if err != nil {
				return letters, err
			}
		}
	}
}

func (q *Queue) oldestBacklog(n int) (oldest map[int][]record.Coordinate, failed error) {
	oldest = map[int][]record.Coordinate{}
	for letter, err := range q.store.List() {
		failed = cmp.Or(failed, err)
		if err == nil && letter.Kind() == deadletter.Spilled && !q.isFinished(letter.ID) {
			oldest[letter.Shard] = append(oldest[letter.Shard], letter.Coordinate)
			n--
		}
		if n == 0 {
			break
		}
	}
	return oldest, failed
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
