// Package drain delivers records from the shards of a log to a sink. It owns the delivery policy:
// batching, ordering, retries, backoff, dead-lettering, and when a record counts as delivered. A
// sink only makes one attempt and reports an outcome for each record (see package sinks).
//
// # Guarantees
//
// At least once: the cursor moves past a record only after the sink reported Delivered, its dead
// letter is on stable storage, or it was counted as expired (Options.MaxAge) or discarded
// (Drain.Discard).
//
// Order: a shard's batches are first sent in order, but several at a time, so they can arrive in any
// order. With Options.NeverOvertake, a record is sent only after all earlier ones are finished. With
// Options.OrderKey, that holds among the records of each key. Package internal/delivery/order has the table of
// all settings, and says which request comes next.
//
// Stable batches: a batch that is retried whole has the same records and the same key. The
// remainder of a partly delivered batch, and each part of a split one, is a new batch with its own
// key, so one key never identifies two different bodies.
//
// Restarts: the cursor stores the ranges that are acknowledged after it, so they are not resent. A
// batch that was sent but not answered is resent with the same records and key, because the cursor
// also stores the boundary of each in-flight batch.
//   - After a clean shutdown, all boundaries are on disk.
//   - If Linger cut a batch short, its end is stored before it is sent. The contents of a full
//     batch (BatchRecords or BatchBytes) depend only on where it starts, so its end is stored
//     lazily, within wab.Options.CursorInterval. So is every end for a sink with
//     sinks.Abilities.IgnoresBatchKey.
//   - Batches may differ if the options changed between runs, the log cannot store its cursor,
//     damage removed records, the drain keeps order for each sender or key, or they were sent ahead of a backlog
//     (Options.FreshFirst). Record ids never change.
//
// # Parts
//
// Each shard has a goroutine that runs a session, and one more goroutine runs the retry queue. A lane is the records
// of one sinks.Stream in one shard. The packages under internal/ import only those in rows below their own:
//
//	drain                  the API, the options and the statistics
//	shard                  each shard's policy; its package comment has the states of a record
//	retry, lane, window    letters that wait; one lane's failures and probes; the cursor and the queues of keys
//	send, source           calls to the sink, and the event loop; batches from the log
//	route                  streams, order keys, and the limits that follow from the sink
//	pace, blame, schedule  when a call may start; who is at fault; when a letter is due
//
// # Panics and hangs
//
// A panic in the sink counts as a failed attempt. A panic anywhere else stops that loop, which restarts
// from what is stored. A sink call that is still running Options.HangGrace after its timeout is
// abandoned: its batch is retried, and the call is counted as hung until it returns. A shard with
// MaxInFlight hung calls starts no new ones, which bounds memory use if the sink hangs forever.
package drain
