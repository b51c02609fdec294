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
//	drain                  the API, the statistics, and each shard's policy
//	retry, lane, window    letters that wait; one lane's failures and probes; the cursor and the queues of keys
//	send, source           calls to the sink, and the event loop; batches from the log
//	route                  streams, order keys, and the limits that follow from the sink
//	pace, blame, schedule  when a call may start; who is at fault; when a letter is due
//
// A session connects the parts of a shard's policy. Each of these types uses only those above it:
//
//	outbox           has the sub-batches: the parts of batches that are sent in one call
//	pending          admits batches, blocks and unblocks the records of keys, and acknowledges records
//	letterWriter     writes to the dead-letter store
//	bypass           spills a stalled lane to the store, once other lanes have passed it
//	keySpiller       does the same for the blocked records of a key that has letters
//	scanner          finds other streams and keys beyond the window
//	freshReader      admits new records ahead of a backlog, with Options.FreshFirst
//	attempts         starts a call, and applies its result
//	callMover        hands a call in flight to the retry queue
//	keyCounter       counts the records of each key beyond a full window
//	busyKeys         spills the first records of a key that is in the way
//	hangs            lets later records pass one that hangs, if the sink has one request at a time
//	keyTurns         lets the keys of a lane take turns, and fills their calls
//	prober           reads and sends the probes for which lanes ask
//	freshTurns       divides the calls of a lane between new records and the backlog
//	dispatcher       chooses each lane's next call, as order.Rule allows
//	statusReporter   publishes the state
//
// # The states of a record
//
//	from       to         when
//	unread     ready      the window admits its batch, or a search or the freshReader finds it ahead
//	ready      unread     the freshReader skips it
//	ready      sending    its lane and the pace allow a call
//	ready      blocked    its order key waits for an earlier record
//	blocked    ready      it has become the first of its key
//	blocked    storing    its key is stuck, and it is spilled
//	ready      storing    it is spilled, for a stalled lane or a busy key, or the operator sets it aside
//	sending    delivered  the sink accepts it
//	sending    ready      it is retried, its request is bisected, or the sink did not get to it
//	sending    storing    it is to be parked, or the sink has named it as bad
//	sending    waiting    its call is slow and in the way, and moves to the retry queue
//	storing    overflow   the store is full; a spilled record becomes ready instead, also if the disk is full
//	overflow   ready      its turn has come to be tried again
//	sending    overflow   that attempt fails
//	storing    waiting    the store has it as parked or spilled; also from overflow
//	storing    final      the store has it as named or set aside; also from overflow
//	waiting    delivered  the retry queue sends it, and the sink accepts it
//	waiting    final      the sink names it as bad, or it keeps failing while others are accepted
//	final      waiting    it is requeued
//	ready      expired    it is older than Options.MaxAge; also from overflow, and from waiting as backlog
//
// A key is stuck while it waits for a letter. A lane is stalled while it backs off, is throttled, or follows spilled
// records. Their records are spilled only once the endpoint has accepted a later record, so an outage spills none.
// Drain.Discard ends the session, and moves the cursor past records in any of the shard's states.
//
// A probe is a copy. If the sink accepts it, the original is delivered, whether it was unread or ready. The shard
// acknowledges a record when it becomes delivered, waiting, final or expired. A crash makes every record unread whose
// acknowledgement is not in the saved cursor.
//
// # Panics and hangs
//
// A panic in the sink counts as a failed attempt. A panic anywhere else stops that loop, which restarts
// from what is stored. A sink call that is still running Options.HangGrace after its timeout is
// abandoned: its batch is retried, and the call is counted as hung until it returns. A shard with
// MaxInFlight hung calls starts no new ones, which bounds memory use if the sink hangs forever.
package drain
