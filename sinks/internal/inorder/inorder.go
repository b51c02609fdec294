// Package inorder helps a sink to obey sinks.Batch.KeepOrder.
package inorder

import (
	"slices"

	"github.com/weir-agent/weir/sinks"
)

// Skipped returns the outcome of a record that is not sent because an earlier one has failed.
func Skipped() sinks.Outcome {
	return sinks.Outcome{Verdict: sinks.Retry, Unsent: true, Reason: "not sent: an earlier record has failed"}
}

// SkipAfterRejection marks all records after the first rejected one as Skipped, if b must keep its order. A sink calls
// it after its own checks, and then sends the records that have no outcome.
func SkipAfterRejection(b sinks.Batch, out []sinks.Outcome) {
	if !b.KeepOrder {
		return
	}
	first := slices.IndexFunc(out, func(o sinks.Outcome) bool { return o.Verdict == sinks.Reject })
	if first < 0 {
		return
	}
	for i := first + 1; i < len(out); i++ {
		out[i] = Skipped()
	}
}

// Finish returns the complete outcomes of b. If b must keep its order, it withdraws an isolated rejection that follows
// another failure, because that record would become a dead letter before its turn.
func Finish(b sinks.Batch, out []sinks.Outcome) []sinks.Outcome {
	if !b.KeepOrder {
		return out
	}
	failed := false
	for i, o := range out {
		if failed && o.Isolated {
			out[i] = Skipped()
		}
		failed = failed || o.Verdict != sinks.Delivered
	}
	return out
}
