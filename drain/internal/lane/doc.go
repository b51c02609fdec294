// Package lane has what a shard knows about one of its streams: whether its calls fail, who is at fault, and when it
// may try again. Each lane fails and waits apart from the others. It has no I/O and no clock, and does not have the
// records that wait.
//
// After a failure, the lane asks package blame for a verdict, and then decides when its next call starts:
//
//	the verdict is                                     the next call starts
//	bisect or park                                     at once
//	retry, for bad records, and the retry budget pays  at once, unless they were throttled
//	retry, for chance, and the retry budget pays       without a further pause
//	retry, and somebody must repair the endpoint       after the hold interval
//	retry otherwise                                    after an exponential backoff with jitter
//
// Failures that are put down to the endpoint also lead to probes, which skip that pause. A probe is a copy of one later
// record, and tells an outage from a run of bad records. In a lane without order, the first probe follows the fourth
// failure in a row, or the first denial. A lane with order first uses up its order.Patience.
//
// # State
//
// A Lane has a failure classifier, a backoff, its next probe, a watch for new records, and its Stall. Only its own
// methods change them. Nothing is stored.
//
// # Invariants
//
//   - A lane that backs off starts one call at a time. Any accepted request ends the backoff, the probes and the watch.
//   - While a probe is due or under way, the lane starts no other call. So no record is in two requests at once.
//   - A failed probe decides no record's fate.
package lane
