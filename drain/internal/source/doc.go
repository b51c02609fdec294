// Package source reads one shard of the log for one sink, and passes the sink's progress to the shard's cursor. It
// decides where a batch ends, and nothing about delivery.
//
// A Batcher reads from the cursor on. A batch ends when it is full, or when Config.Linger has passed since its first
// record was appended. Log.Search, Find and FindLast read single records anywhere, and do not move the Batcher.
//
// # State
//
// A Log has the batch boundaries that the previous run left in the cursor, which package wab calls marks. A Batcher
// has a reader and the batch that it is forming. One Flush serves all shards.
//
// # Invariants
//
//   - Up to the last stored boundary, a Batcher repeats the batches of the previous run, without the records that
//     were acknowledged. Log.Confirm keeps each such boundary until a new one has reached it.
//   - The end of a full batch depends only on its start. Any other new batch has Batch.SaveEnd set.
//   - The spans of a batch's records are adjacent, and end where the batch ends. Acknowledging every record therefore
//     also acknowledges the damage, the filtered records and the records for other sinks between them.
//   - A read error skips nothing. The same records are read again.
package source
