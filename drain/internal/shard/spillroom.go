package shard

import (
	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/delivery/threshold"
)

// storeLimit is the setting that becomes deadletter.Options.MaxBytes.
const storeLimit = "drain.deadletter_max_bytes"

// Room says how much may move to the store only to make way for other records, by the limit of the store and by others.
type Room struct {
	Store *deadletter.Store
	Other func(deadletter.Kind) (int64, string) // Options.RoomToSpill; may be nil
}

// Of returns the bytes that letters of a kind may still take, and the name of the limit that allows no more.
func (r Room) Of(kind deadletter.Kind) (bytes int64, limit string) {
	bytes = r.Store.Stats().Room(kind)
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
	if bytes < int64(limits.Of(threshold.SpillBytes))+deadletter.LetterOverhead {
		return 0, limit
	}
	return bytes, limit
}
