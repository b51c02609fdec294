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

// needsNote reports whether a call for r is noted in the journal. A record that was appended in this run has killed no
// process yet, and two writes would cost more than the rest of its delivery. Only its time has a monotonic reading.
func needsNote(r *record.Record) bool { return r.Appended == r.Appended.Round(0) }

// afterRestart counts the death that a running note shows. The delay begins now and not at the death, or a program that
// starts only once a day would never get a run without the record.
func (n note) afterRestart(now time.Time) note {
	if n.state == running {
		deaths := min(n.deaths+1, mostDeaths)
		return note{state: suspect, deaths: deaths, notBefore: now.Add(delayAfter(deaths))}
	}
	if latest := now.Add(delayAfter(n.deaths)); n.notBefore.After(latest) { // the clock was set back
		n.notBefore = latest
	}
	return n
}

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

const suspectRemedy = "call Close before each exit, and fix the function or return sinks.Permanent for this id"

func logSuspect(log *slog.Logger, id record.ID, n note) {
	switch {
	case n.notBefore.After(time.Now()):
		log.Error("the process keeps ending during the call for a record, so the record is parked",
			"id", id.String(), "times", n.deaths, "until", n.notBefore.Round(time.Second), "remedy", suspectRemedy)
	case n.deaths >= aloneAfter:
		log.Warn("the process has ended during several calls for a record, so its next call runs alone",
			"id", id.String(), "times", n.deaths)
	}
}
