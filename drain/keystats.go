package drain

import (
	"cmp"
	"slices"
	"time"

	"github.com/weir-agent/weir/drain/internal/retry"
	"github.com/weir-agent/weir/drain/internal/shard"
	"github.com/weir-agent/weir/drain/internal/wait"
	"github.com/weir-agent/weir/internal/delivery/order"
	"github.com/weir-agent/weir/wab/record"
)

// KeyStats describes the ordering keys of a drain with Options.OrderKey.
type KeyStats struct {
	// Stuck counts the keys whose first record has failed, and is in the dead-letter store.
	Stuck int
	// Waiting counts the records in the store that wait for an earlier record of a stuck key.
	Waiting int
	// Moving counts the records in the store whose key is not stuck. They are being delivered.
	Moving int
	// Worst lists up to 20 stuck keys, first those with the most waiting records.
	Worst []StuckKey
	// Unmatched names the fields of the key that no record has had, or that records have stopped having.
	Unmatched []string
	// Longest lists up to 20 keys whose records wait for each other, first those with the most.
	Longest []KeyQueue
	// OldestMoving is when the oldest of the Moving records was appended, or the zero time.
	OldestMoving time.Time
	// PausesOthers is set if one key has lately got several Retry-Afters, each of which has paused all keys. See
	// Options.RetryAfterScope.
	PausesOthers bool
}

// StuckKey is a key whose later records wait. Key and Reason can quote a record.
type StuckKey struct {
	Key     string // at most 256 bytes, without control characters
	Shard   int
	ID      record.ID // of the letter that fails
	Reason  string
	Status  int
	Final   bool // the letter is no longer retried, and waits for an operator
	Waiting int  // later records in the store
}

// KeyStats returns a snapshot of the ordering keys. It does no I/O.
func (d *Drain) KeyStats() (st KeyStats) {
	st.Unmatched = d.sender.Router.Keys.Unmatched()
	st.PausesOthers = d.sender.Pacer.OneKeyPausesOthers(time.Now())
	inLog := map[int]map[order.ID]shard.KeyQueue{}
	for _, w := range d.shards {
		inLog[w.meter.shard] = w.meter.keyQueues()
	}
	d.retries.VisitKeys(func(k retry.KeyStatus) {
		later := inLog[k.Shard][k.Hash]
		delete(inLog[k.Shard], k.Hash)
		st.noteQueue(KeyQueue{
			Key: cmp.Or(k.Key, later.Key), Shard: k.Shard, Records: later.RecordsWith(k.Letters),
			First: k.ID, Appended: k.Appended, Stuck: k.Stuck,
		})
		if !k.Stuck {
			st.OldestMoving = wait.Earliest(st.OldestMoving, k.Appended)
			st.Moving += k.Letters
			return
		}
		waiting := k.Letters - 1
		st.Stuck++
		st.Waiting += waiting
		st.note(StuckKey{
			Key: k.Key, Shard: k.Shard, ID: k.ID, Reason: k.Reason, Status: k.Status, Final: k.Final, Waiting: waiting,
		})
	})
	for _, queues := range inLog {
		for _, queue := range queues {
			st.noteQueue(KeyQueue{
				Key: queue.Key, Shard: queue.Shard, Records: queue.Records, First: queue.First, Appended: queue.Appended,
			})
		}
	}
	return st
}

func (st *KeyStats) note(key StuckKey) {
	st.Worst = insertIfListed(st.Worst, key, func(a, b StuckKey) int {
		return cmp.Or(b.Waiting-a.Waiting, cmp.Compare(a.Key, b.Key))
	})
}

func (st *KeyStats) noteQueue(queue KeyQueue) {
	if queue.Records > 1 {
		st.Longest = insertIfListed(st.Longest, queue, func(a, b KeyQueue) int {
			return cmp.Or(b.Records-a.Records, cmp.Compare(a.Key, b.Key))
		})
	}
}

// insertIfListed adds a key to a sorted list if it is among the first shard.MostListedKeys.
func insertIfListed[K any](list []K, key K, compare func(a, b K) int) []K {
	if len(list) == shard.MostListedKeys && compare(key, list[len(list)-1]) >= 0 {
		return list
	}
	i, _ := slices.BinarySearchFunc(list, key, compare)
	return slices.Insert(list[:min(len(list), shard.MostListedKeys-1)], i, key)
}
