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
// Order: a shard's batches are first sent in order, up to Options.MaxInFlight at a time. With
// MaxInFlight 1 ("strict order"), a record is sent only after all earlier batches are finished, except
// that a record that is rejected or keeps failing is overtaken. Options.NeverOvertake removes that
// exception.
//
// Concurrency: without MaxInFlight, a shard starts with four batches in flight, and adds more while
// the endpoint answers no slower for it (see flow.Limit).
//
// Stable batches: a batch that is retried whole has the same records and the same key. The
// remainder of a partly delivered batch, and each part of a split one, is a new batch with its own
// key, so one key never identifies two different bodies.
//
// Restarts: the cursor stores the ranges that are finished ahead of it, so they are not resent. A
// batch that was sent but not answered is resent with the same records and key, because the cursor
// also stores the end of each in-flight batch as a mark.
//   - After a clean shutdown, all marks are on disk.
//   - If Linger cut a batch short, its end is stored before it is sent. The contents of a full
//     batch (BatchRecords or BatchBytes) depend only on where it starts, so its end is stored
//     lazily, within wab.Options.CursorInterval.
//   - Batches may differ if the options changed between runs, the log cannot store its cursor,
//     or damage removed records. Record ids never change.
//
// # Bad record or bad endpoint?
//
// The rules are in docs/delivery.md, "Who is at fault", and in one pure function, policy.Decide. The
// rest of this package carries them out:
//
//	feed, origin     read batches from a shard
//	letters          queue the dead letters that are due, as if they were a shard
//	window, piece    hold the records between the cursor and the feed
//	attempt, call    send the oldest records, and ask the policy about each answer
//	scout            probe later records while the oldest fail
//	gate             pace the requests
//	jobs             write to the dead-letter store
//
// # Backoff and rate control
//
// After consecutive failures a shard makes one attempt at a time and backs off exponentially, up to
// Options.BackoffMax. After an outage, or when the endpoint throttles it (429, 503), the shard
// searches for the request rate that the endpoint can sustain. Throttling cuts the rate, which then
// recovers quickly to just below the throttled rate and rises slowly from there (see
// rateController).
//
// # Panics and hangs
//
// Each shard has a worker with its own window, rate and backoff, so failures in one shard do not
// slow the others. A panic in the sink counts as a failed attempt. A panic anywhere else stops the
// worker's loop, which restarts from the cursor. A sink call that is still running
// Options.HangGrace after its timeout is abandoned: its batch is retried, and the call is counted
// as hung until it returns. A shard with MaxInFlight hung calls starts no new ones, which bounds
// memory use if the sink hangs forever.
package drain
