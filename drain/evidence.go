package drain

import (
	"net/http"
	"time"

	"github.com/weir-agent/weir/sinks"
)

// evidence is a piece's failure history, used to decide whether its records or the endpoint are at
// fault. A failure proves nothing by itself; what matters is whether the following requests
// succeed. The package comment explains the rules.
type evidence struct {
	fails       int       // consecutive failed attempts
	blame       int       // sum of their blame scores
	firstFail   time.Time // when the first of them ended
	lastFail    time.Time // when the last of them ended; zero if none
	others      int       // consecutive successes of requests started after lastFail
	streakEnded bool      // one of those requests failed, so later ones do not count

	strikes        int  // failures followed by strikeOthers consecutive successes
	keepsFailing   bool // the piece or its parent failed twice, with another request accepted in between
	rejected       bool // a single record that was rejected, with nothing accepted since
	othersAccepted bool // other records were accepted during or after its first failure
}

const (
	// A strike is a failure followed by strikeOthers successful requests for other records. A
	// record is dead-lettered after maxStrikes strikes. If each request fails independently with
	// probability p, a good record gets a strike before it succeeds with probability q/(1+q), where
	// q = p(1-p)². That is at most 0.13, so eight strikes have a probability below 1e-7 for any p.
	strikeOthers = 3
	maxStrikes   = 8
	// maxRecordWait caps the backoff of a piece that fails while the endpoint accepts others.
	maxRecordWait = 5 * time.Second
)

// fail records a failure and returns how many other requests were accepted since the previous one.
func (e *evidence) fail(o sinks.Outcome, now time.Time) (others int) {
	if !o.Unsent {
		others = e.others
	}
	if e.fails == 0 {
		e.firstFail = now
	}
	e.fails++
	e.blame += blame(o)
	e.keepsFailing = e.keepsFailing || others > 0
	if others >= strikeOthers {
		e.strikes++
	}
	e.lastFail, e.others, e.streakEnded = now, 0, false
	return others
}

// observeOther records the result of a request for another piece.
func (e *evidence) observeOther(started time.Time, accepted bool) {
	if e.lastFail.IsZero() || started.Before(e.lastFail) || e.streakEnded {
		return
	}
	if accepted {
		e.others++
	} else {
		e.streakEnded = true
	}
}

// inherit returns the evidence that carries over to a child piece.
func (e *evidence) inherit() evidence {
	return evidence{
		firstFail: e.firstFail, lastFail: e.lastFail, keepsFailing: e.keepsFailing, othersAccepted: e.othersAccepted,
	}
}

// blame scores how strongly a failure implicates the records: not at all if they were never sent,
// and weakly if a proxy reports that the endpoint is down.
func blame(o sinks.Outcome) int {
	switch {
	case o.Unsent:
		return 0
	case o.Status >= http.StatusBadGateway && o.Status <= http.StatusGatewayTimeout:
		return 1
	}
	return 2
}
