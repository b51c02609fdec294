// Package drain delivers records from the shards of a log to a sink. It owns the delivery policy:
// batching, ordering, retries, backoff, dead-lettering, and when a record counts as delivered. A
// sink only makes one attempt and reports an outcome for each record (see package sinks).
//
// # Guarantees
//
// At least once: the cursor moves past a record only after the sink reported Delivered, its dead
// letter is on stable storage, or it expired under Options.MaxAge and was counted.
//
// Order: a shard's batches are first sent in order, up to Options.MaxInFlight at a time. With
// MaxInFlight 1 ("strict order"), a record is sent only after all earlier batches are finished. The
// one exception is a record that keeps failing, which is overtaken as described below.
//
// Stable batches: a batch that is retried whole has the same records and the same key. The
// remainder of a partly delivered batch, and each part of a split one, is a new batch with its own
// key, so one key never identifies two different bodies.
//
// Restarts: a batch that was sent but not confirmed is resent after a restart with the same records
// and key, because the cursor stores the end of each in-flight batch as a mark.
//   - After a clean shutdown, all marks are on disk.
//   - If Linger cut a batch short, its end is stored before it is sent. The contents of a full
//     batch (BatchRecords or BatchBytes) depend only on where it starts, so its end is stored
//     lazily, within wab.Options.CursorInterval.
//   - Batches may differ if the options changed between runs, the log cannot store its cursor,
//     damage removed records, or more than wab.MaxMarks batches overtook a failing record. Record
//     ids never change.
//
// # Bad record or bad endpoint?
//
// A single failure does not show whether the record or the endpoint is at fault. To find out, a
// worker keeps sending other records of the same shard and compares the results:
//
//	outcome                        other records meanwhile       action
//	Delivered                                                    finish
//	Retry or Hold, several records some accepted                 split and resend the parts
//	Retry or Hold, one record      accepted after 8 failures     dead-letter at the next failure
//	Retry or Hold                  none accepted                 outage: retry forever, with backoff
//	Reject or Split, several       any                           halve and resend the halves
//	Reject or Split, one record    some accepted in between      dead-letter if rejected again
//	Reject, 20 distinct records    none accepted                 endpoint fault: hold the shard
//	Reject with Isolated           any                           dead-letter immediately
//
// "Accepted after 8 failures" means that each of 8 failures was followed by 3 successful requests
// for other records, so the record is dead-lettered on its 9th failure at the earliest. The chance
// that a randomly failing endpoint does this to a good record is below 1 in 10,000,000 at any
// failure rate (see maxStrikes). Failures during an outage do not count, because the next request
// fails too.
//
// The comparison needs other traffic, so a failing record never blocks other records:
//   - A batch does not count against MaxInFlight once its only remaining records are ones that
//     failed while others were accepted. Later batches are delivered while the cursor waits for it.
//   - Pieces that never failed are sent first, then the smallest ones.
//   - While nothing is accepted, each failed attempt is followed by a probe: one attempt at another
//     piece. Up to lookAhead extra batches are admitted for probing. In strict order, probing
//     starts after overtakeAfter.
//   - The first record of a batch that keeps failing is sent alone.
//
// If a shard has nothing else to send, no comparison is possible. A record that was rejected twice,
// or that keeps failing after others were accepted, then becomes a provisional dead letter. The
// drain requeues it automatically: when the endpoint accepts another record from any shard,
// periodically, and at shutdown (see provisionalLetters). The dead letter becomes final if it is
// rejected again after another record was accepted.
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
// Options.HangGrace after its deadline is abandoned: its batch is retried, and the call is counted
// as hung until it returns. A shard with MaxInFlight hung calls starts no new ones, which bounds
// memory use if the sink hangs forever.
package drain
