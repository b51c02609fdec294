package runner

import (
	"time"

	"github.com/weir-agent/weir/wab/record"
)

// exitTime is how long a program may take to exit after ExpectExit.
const exitTime = time.Second

// ExpectExit says that the program has stopped waiting for delivery, and may exit without Close. Such an exit counts
// against none of the calls that now run, or a cron job would find its records parked after an outage. Only the first
// call has an effect, so that a program that keeps polling does not hide a record that kills it.
func (r *Runner) ExpectExit() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.hasExpectedExit {
		return
	}
	r.hasExpectedExit = true
	var excused []record.ID
	for id, n := range r.journal.notes {
		if n.state == running {
			r.excuseLocked(id, n)
			excused = append(excused, id)
		}
	}
	if len(excused) > 0 {
		time.AfterFunc(exitTime, func() { r.noteAgain(excused) })
	}
}

// excuseLocked keeps the end of the process from counting against a running call.
func (r *Runner) excuseLocked(id record.ID, n note) {
	if n.deaths == 0 {
		r.journal.remove(id)
	} else {
		r.journal.put(id, note{state: suspect, deaths: n.deaths, loneDeaths: n.loneDeaths})
	}
}

// noteAgain notes the records whose calls still run.
func (r *Runner) noteAgain(ids []record.ID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, id := range ids {
		n := r.journal.notes[id]
		isRunning := r.jobs[id] != nil && r.jobs[id].current != nil
		if isRunning && n.state != succeeded {
			r.journal.put(id, n.whileRunning(r.jobs[id].current))
		}
	}
}
