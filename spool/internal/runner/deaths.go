package runner

import (
	"log/slog"
	"time"

	"github.com/weir-agent/weir/wab/record"
)

const (
	aloneAfter = 2 // deaths
	parkAfter  = 4
	mostDeaths = 255

	// The delay of a parked record grows fourfold between these bounds.
	firstDelay   = 10 * time.Second
	longestDelay = 6 * time.Hour
)

// An ending is how the previous run has ended.
type ending uint8

const (
	closed         ending = iota
	diedIdle              // while no call was running
	diedDuringCall        // while exactly one was
	diedDuringMany
)

func endingOf(j *journal) ending {
	calls := 0
	for _, n := range j.notes {
		if n.state == running {
			calls++
		}
	}
	switch {
	case calls > 1:
		return diedDuringMany
	case calls == 1:
		return diedDuringCall
	case j.wasLeftOpen:
		return diedIdle
	}
	return closed
}

// after returns the note of a suspect or a running call with the counts that the end of the previous run leaves.
func (n note) after(end ending) note {
	switch {
	case n.state == running:
		if n.isAlone && end == diedDuringCall {
			n.loneDeaths = min(n.loneDeaths+1, mostDeaths)
		}
		return note{state: suspect, deaths: min(n.deaths+1, mostDeaths), loneDeaths: n.loneDeaths}
	case end == diedIdle:
		return n.lessSuspect()
	}
	return n
}

// lessSuspect returns the note after a death that no call has caused. The earlier deaths may have had the same cause.
func (n note) lessSuspect() note {
	n.deaths = max(n.deaths-1, 0)
	n.loneDeaths = max(n.loneDeaths-1, 0)
	return n
}

// isKiller reports whether the process has died while the call for this record ran alone.
func (n note) isKiller() bool { return n.loneDeaths > 0 }

// delayedBy returns the note with the time of the record's next call.
//
// After a death the whole delay begins again. Otherwise a supervisor's backoff would use it up, and a program that
// starts only once a day would never get a run without the record. A count therefore grows only if the process has
// survived the delay, and frequent kills from outside cannot lead to a long one.
func (n note) delayedBy(delay time.Duration, end ending, now time.Time) note {
	latest := now.Add(delay)
	if end != closed || n.notBefore.After(latest) { // in the second case, the clock may have been set back
		n.notBefore = latest
	}
	return n
}

// delayAfter returns the delay that a record has earned by itself.
func delayAfter(deaths int) time.Duration {
	if deaths < parkAfter {
		return 0
	}
	delay := firstDelay
	for range deaths - parkAfter {
		delay = min(4*delay, longestDelay)
	}
	return delay
}

// evidenceOf says how sure it is that several records are deadly. Each killer counts once, and once more if it has
// killed again. The first repeat does not count, because a single killer is called again without a delay.
func evidenceOf(j *journal) int {
	repeaters := 0
	for _, n := range j.notes {
		if n.loneDeaths > 1 {
			repeaters++
		}
	}
	return j.killers + max(repeaters-1, 0)
}

// sharedDelay returns the least delay of a suspect, for a level of evidence. Without it, many deadly records
// would take turns to end each run at once, and none would ever have a long delay of its own.
//
// One or two killers can be the work of a liveness probe during an outage, so the delay starts short. It ends above the
// ten minutes after which Kubernetes resets its backoff. The killers wait longer than the other suspects, most of which
// only ran at the wrong time, and are cleared meanwhile.
func sharedDelay(n note, evidence int) time.Duration {
	delays := [...]struct{ ofOthers, ofKillers time.Duration }{
		{0, 0},
		{5 * time.Second, 0},
		{40 * time.Second, time.Minute},
		{160 * time.Second, 4 * time.Minute},
		{11 * time.Minute, 30 * time.Minute},
	}
	row := delays[min(evidence, len(delays)-1)]
	if n.isKiller() {
		return row.ofKillers
	}
	return row.ofOthers
}

// judgeSuspects updates the notes of the suspects at the start of a run.
func (r *Runner) judgeSuspects(end ending) {
	var suspects []record.ID
	for id, n := range r.journal.notes {
		if n.state == succeeded {
			continue
		}
		if n.state == running {
			r.interrupted[id] = true
		}
		n = n.after(end)
		if n.deaths == 0 {
			r.journal.remove(id)
			continue
		}
		r.journal.put(id, n)
		suspects = append(suspects, id)
	}

	now, evidence := time.Now(), evidenceOf(r.journal)
	for _, id := range suspects {
		n := r.journal.notes[id]
		delay := delayAfter(n.deaths)
		if r.mayPark(n) {
			delay = max(delay, sharedDelay(n, evidence))
		}
		n = n.delayedBy(delay, end, now)
		r.journal.put(id, n)
		if n.notBefore.After(now) && !r.mayPark(n) {
			r.beginPause(id, n)
		} else {
			logSuspect(r.options.Log, id, n)
		}
	}
}

// runsAloneLocked reports whether a call must have no company, so that a death would be evidence against its record.
func (r *Runner) runsAloneLocked(n note) bool {
	return n.deaths >= aloneAfter || n.deaths > 0 && r.journal.killers > 0
}

// acquitLocked is called when a call has returned. Once that is true of all calls that the last death has interrupted,
// none of them has caused it, and it counts like a death while no call was running. Otherwise a busy program that is
// often killed would begin a suspect's delay again for ever.
func (r *Runner) acquitLocked(id record.ID) {
	if !r.interrupted[id] {
		return
	}
	delete(r.interrupted, id)
	if len(r.interrupted) > 0 {
		return
	}
	for other, n := range r.journal.notes {
		if n.state == suspect {
			r.journal.put(other, n.lessSuspect())
		}
	}
}

const suspectRemedy = "call Close before each exit, and fix the function or return sinks.Permanent for this id"

func logSuspect(log *slog.Logger, id record.ID, n note) {
	isDelayed := n.notBefore.After(time.Now())
	switch {
	case isDelayed && (n.deaths >= parkAfter || n.isKiller()):
		log.Error("the process keeps ending during the call for a record, so the record is parked",
			"id", id.String(), "times", n.deaths, "until", n.notBefore.Round(time.Second), "remedy", suspectRemedy)
	case isDelayed:
		log.Warn("the process has ended during a call for a record, and others seem to kill it, so the record is parked",
			"id", id.String(), "times", n.deaths, "until", n.notBefore.Round(time.Second))
	case n.deaths >= aloneAfter:
		log.Warn("the process has ended during several calls for a record, so its next call runs alone",
			"id", id.String(), "times", n.deaths)
	}
}
