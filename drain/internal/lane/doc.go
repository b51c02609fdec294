// Package lane has what a shard knows about one of its streams: whether its calls fail, who is at fault, and when it
// may try again. Each lane backs off apart from the others. It has no I/O and no clock, and does not have the
// records that wait.
//
// After a failure, the lane asks package blame for a verdict, and then decides when its next call starts:
//
//	the verdict is                                     the next call starts
//	bisect or park                                     at once
//	retry, for bad records, and the retry budget pays  at once, unless they were throttled
//	retry, for chance, and the retry budget pays       when an earlier pause ends, if there is one
//	retry, and the failure is lasting, like a denial   after pace.Waits.Hold
//	retry otherwise                                    after an exponential backoff with jitter
//
// Failures that are put down to the endpoint also lead to probes, which skip that pause. A probe is a copy of a single
// record, and tells an outage from a run of bad records. The first is the oldest record that has not been tried alone,
// which may be one of the failing request. Then come the newest record, and others from all over the backlog.
//
// The first probe follows the fourth failure in a row, or the first denial. A lane that keeps one order for all its
// records first uses up its order.Patience. While a lane keeps failing, it also watches the end of the log, and
// probes a record that arrives.
//
// A failing record is resent at most four times a second after its first retries, and one that hangs at intervals of
// at least four timeouts. After a timeout, the retry can wait as long again, because the endpoint may still be working.
// Records that always get 429 or 503 look like an exhausted quota. The lane then probes the newest record occasionally,
// unless the endpoint sends Retry-After or has repeatedly accepted records that it had refused.
//
// # State
//
// A Lane has a failure classifier, a backoff, its next probe, a watch for new records, and its Stall. Only its own
// methods change them. Nothing is stored.
//
// # Invariants
//
//   - A lane that backs off starts one call at a time. Any accepted request ends the backoff, the probes and the watch.
//     With an order key, first attempts are exempt until a dozen of them have failed; arrival.go has an exception.
//   - While a probe is due or under way, the lane starts no other call. So no record is in two requests at once.
//   - A failed probe decides no record's fate.
package lane
