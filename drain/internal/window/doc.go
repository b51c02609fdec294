// Package window tracks the records of a shard between the cursor and the end of what has been read. It has no I/O and
// no clock, and does not decide when anything is sent.
//
// A record is acknowledged once the shard is done with it: it was delivered, is in the dead-letter store, has
// expired, or is filtered. Records are acknowledged in any order, as with selective acknowledgements in TCP:
//
//	cursor                                    read
//	  │ hole │ acknowledged │ hole │ ack. │ hole │   unread   │ an accepted probe │
//
// # State
//
// A Tracker has the cursor, the acknowledged ranges after it, and the pending batches that it has not passed. Keys has
// a queue of the unacknowledged records of each order key. A record in a queue is either in a sub-batch of the shard,
// or blocked. Keys has the only copy of a blocked record.
//
// # Invariants
//
//   - The cursor passes only acknowledged records, and never passes the end of what has been read. The reader's
//     segment could otherwise be recycled.
//   - Each outcome is in exactly one checkpoint: the first that acknowledges its records.
//   - A batch that is Unsaved is not sent. It stays so until a save that began after its admission has ended.
//   - Only the first record of a key's queue may be sent, and only if the dead-letter store holds no record that the
//     key waits for. With order.Prefix, the records directly after it may share its call.
//   - With an order key, no record is sent after threshold.Holes acknowledged ranges, so the cursor can store all.
//
// # Where to look
//
//   - keys.go: the order of each key, for the records in the WAL.
package window
