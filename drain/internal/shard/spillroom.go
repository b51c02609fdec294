package shard

import (
	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/delivery/threshold"
)

// storeLimit is the setting that becomes deadletter.Options.MaxBytes.
const storeLimit = "drain.deadletter_max_bytes"

// letterOverhead is more than the store charges for a letter besides its payload.
const letterOverhead = 2 << 10

// Room says how much may move to the store only to make way for other records. Such records can stay in the log,
// so they must not take the room of those that cannot.
//
//	letters    may fill               which leaves room for
//	Spilled    half of the store      the records of stuck keys
//	Blocked    three quarters of it   failing records
type Room struct {
	Store *deadletter.Store
	Other func(deadletter.Kind) (int64, string) // Options.RoomToSpill; may be nil
}

// Of returns the bytes that letters of a kind may still take, and the name of the limit that allows no more.
func (r Room) Of(kind deadletter.Kind) (bytes int64, limit string) {
	bytes = r.inStore(kind)
	if r.Other == nil || bytes <= 0 {
		return bytes, storeLimit
	}
	if other, name := r.Other(kind); other < bytes {
		return other, name
	}
	return bytes, storeLimit
}

// ForBusyKeys is like Of for Spilled letters, but bytes is 0 if the room is too small for a key to begin to spill.
func (r Room) ForBusyKeys(limits *threshold.Set) (bytes int64, limit string) {
	bytes, limit = r.Of(deadletter.Spilled)
	if bytes < int64(limits.Of(threshold.SpillBytes))+letterOverhead {
		return 0, limit
	}
	return bytes, limit
}

// inStore is like Of, but considers only the limit of the store.
func (r Room) inStore(kind deadletter.Kind) int64 {
	st := r.Store.Stats()
	if kind == deadletter.Spilled {
		return st.MaxBytes/2 - st.Bytes
	}
	return st.MaxBytes/4*3 - st.Bytes
}
