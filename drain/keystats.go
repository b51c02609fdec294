package drain

import (
	"cmp"
	"slices"

	"github.com/weir-agent/weir/drain/internal/retry"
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

const mostStuckKeys = 20

// KeyStats returns a snapshot of the ordering keys. It does no I/O.
func (d *Drain) KeyStats() (st KeyStats) {
	st.Unmatched = d.sender.Router.Keys.Unmatched()
	d.retries.VisitKeys(func(k retry.KeyStatus) {
		if !k.Stuck {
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
	return st
}

// note adds a key to st.Worst if it belongs there.
func (st *KeyStats) note(key StuckKey) {
	i, _ := slices.BinarySearchFunc(st.Worst, key, func(a, b StuckKey) int {
		return cmp.Or(b.Waiting-a.Waiting, cmp.Compare(a.Key, b.Key))
	})
	if i < mostStuckKeys {
		st.Worst = slices.Insert(st.Worst[:min(len(st.Worst), mostStuckKeys-1)], i, key)
	}
}
