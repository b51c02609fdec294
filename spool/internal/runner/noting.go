package runner

import (
	"time"

	"github.com/weir-agent/weir/wab/record"
)

// notesPerSecond is how many calls are noted while nothing suggests a deadly record. It covers all calls of most
// functions that use a network, and costs a faster one less than 1% of a core.
const notesPerSecond = 256

// A noting decides which calls the journal gets. The writes for one call cost several times as much as the rest of its
// delivery, so the effort follows the evidence:
//
//	the journal                            noted are
//	shows a clean stop, and no suspect     the first notesPerSecond calls of each second for the backlog
//	shows an unclean end, or a suspect     all calls for the backlog
//	has a record that has killed alone     all calls, so that the next start knows whether one was running
//
// A death during a call without a note counts against no record, but makes the next run note the whole backlog.
type noting struct {
	isWary bool      // all calls for the backlog are noted
	since  time.Time // the start of the present second
	count  int       // of the calls that were noted in it
}

// isBacklog reports whether r was read from a file that an earlier run may have written. A record that was appended in
// this run has killed no process yet. Only its time has a monotonic reading.
func isBacklog(r *record.Record) bool { return r.Appended == r.Appended.Round(0) }

func (r *Runner) needsNoteLocked(of *record.Record, now time.Time) bool {
	if r.journal.killers > 0 {
		return true
	}
	return isBacklog(of) && r.noting.allows(now)
}

func (n *noting) allows(now time.Time) bool {
	return n.isWary || n.count < notesPerSecond || now.Sub(n.since) >= time.Second
}

// add counts a call that is noted.
func (n *noting) add(now time.Time) {
	if now.Sub(n.since) >= time.Second {
		n.since = now
		n.count = 0
	}
	n.count++
}
