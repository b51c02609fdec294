// Package letterindex lets the engine find the letters of a dead-letter queue (DLQ) by the places that their records
// had in the write-ahead log. A deadletter.Store has an Index as a hidden field, so this adds nothing to its API.
package letterindex

import "context"

// Key identifies a letter in its store.
type Key = [16]byte

// Place says where the record of a letter was.
type Place struct {
	Key     Key
	Segment uint64 // its number, or 0 if the record is from no log
	Index   uint32
	Shard   int32
	Source  uint8
}

// Index has the functions of a store whose letters have the type L, and ids of the type ID. They are safe for
// concurrent use.
type Index[L, ID any] struct {
	// Changes returns a number that rises whenever a letter enters or leaves the store. It does no I/O.
	Changes func() uint64
	// Places returns the places of all letters, in no order. It does no I/O.
	Places func() []Place
	// Read reads the letters of a prefix of keys: at least one, and then as many as fit into maxBytes. An element is
	// nil if its letter has left the store or cannot be read. In the second case, the error says why.
	Read func(keys []Key, maxBytes int) ([]*L, error)
	// AutoRequeue requeues the dead and failed letters among ids, as package autorequeue describes.
	AutoRequeue func(ctx context.Context, ids ...ID) error
}
