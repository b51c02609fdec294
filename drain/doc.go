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
// Options.OrderKey, that holds among the records of each key. Package internal/order has the table of
// all settings, and says which request comes next.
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
//     lazily, within wab.Options.CursorInterval. So is every end for a sink with
//     sinks.Abilities.IgnoresBatchKey.
//   - Batches may differ if the options changed between runs, the log cannot store its cursor,
//     damage removed records, or the drain keeps order for each sender or key. Record ids never change.
//
// # Parts
//
// Three packages under internal/ make the decisions. None has I/O or a clock, or imports another:
//
//	pace       how many requests are in flight, how far apart and how large, and the retry budget
//	blame      whether the records or the endpoint are at fault; one for each lane
//	schedule   when a parked record is tried again, and when it is final
//
// A lane is the records of one sinks.Stream in one shard. At a hub, an ordered stream has a lane for each
// group of senders (senders.go). Each lane has an order.Rule. Each shard has a session, which carries out the
// decisions for its lanes:
//
//	feed, feeder, origin   read batches from the shard
//	admit, window, piece   hold the records between the cursor and the feed
//	send, answer           send the oldest records, and apply each answer
//	probe, watch           try later records while the oldest fail
//	keyhold, keyscan       keep the order of each key (see orderkey.go)
//	bypass                 keep a lane that waits out of the way of the others
//	jobs                   write to the dead-letter store
//
// One retrier sends the letters that are due (parking, retrier, retrierdisk). It and the sessions each run
// in a loop, and take turns at the pacer for each call to the sink.
//
// A lane that keeps failing looks for a new record to probe (watch.go). If it is held, it looks at once if the
// endpoint was accepting until then, and otherwise every 10 s. If it is backing off, it looks every 20 s.
//
// # Panics and hangs
//
// A panic in the sink counts as a failed attempt. A panic anywhere else stops that loop, which restarts
// from what is stored. A sink call that is still running Options.HangGrace after its timeout is
// abandoned: its batch is retried, and the call is counted as hung until it returns. A shard with
// MaxInFlight hung calls starts no new ones, which bounds memory use if the sink hangs forever.
package drain
