package pace

import (
	"math"
	"slices"
	"time"
)

// concurrency finds how many calls to keep in flight. It compares the cost of a request with the cost at an
// endpoint that is not busy. The cost is the answer's time, multiplied by the attempts that it took. A
// queue raises it, and so do errors that come from overload. Distance and random errors are in both
// costs, and cancel out.
//
// The concurrency changes at the end of a round of answers:
//
//	phase     the cost in this round            the concurrency     next phase
//	rising    is as low as unloaded             doubles             rising
//	rising    is higher                         halves              falling
//	steady    is about what is allowed          moves toward that   steady
//	steady    has been low for some rounds      doubles             rising
//	steady    has been high for many rounds     halves              falling
//	falling   has fallen much                   halves              falling
//	falling   has not                           doubles             steady
//
// The last round of falling measures the unloaded cost anew.
type concurrency struct {
	calls    float64
	phase    phase
	round    round
	unloaded float64 // the cost of a request, in seconds
	previous float64 // the cost in the last round
	low      int     // steady rounds in a row without a queue
	high     int     // steady rounds with a queue
	cutAfter uint64  // the last call that started before a timeout halved the concurrency

	// Some servers crash without slowing down first. After an outage that followed a rise, the concurrency
	// stays for a while at what the server had survived.
	survived    float64
	ceiling     float64
	ceilingTill time.Time
	ceilingFor  time.Duration
	suspectDown bool // a call was Down, and none has been answered since
}

type phase uint8

const (
	rising phase = iota
	steady
	falling
)

const (
	firstConcurrency = 4
	mostConcurrency  = 1024
	// A request may cost slowdown times the unloaded cost, plus slack. A short queue keeps the endpoint
	// busy. Times below the slack are decided by the scheduler, not by the endpoint.
	slowdown = 1.3
	slack    = 0.002
	// A round has roundAnswers, or leastAnswers if they agree closely, and never fewer than the concurrency.
	roundAnswers = 24
	leastAnswers = 8
	// The steady phase ends after lowRounds without a queue, or highRounds with one.
	lowRounds  = 6
	highRounds = 16
	// A ceiling holds four times as long as the one before it, within these bounds.
	shortestCeiling = 5 * time.Second
	longestCeiling  = 5 * time.Minute
)

// round is the answers to the calls that started at the present concurrency.
type round struct {
	after        uint64 // the last call of earlier rounds
	wanted       bool   // the concurrency has held a call back
	answers      int
	sum, squares float64  // of the costs
	failed       []uint64 // the calls whose cost no answer has taken on yet
	slowest      time.Duration
}

// cost returns the mean cost, and by how much chance may have moved it: two standard errors.
func (r *round) cost() (mean, margin float64) {
	n := float64(r.answers)
	mean = r.sum / n
	variance := max(r.squares/n-mean*mean, 0)
	return mean, 2 * math.Sqrt(variance/n)
}

func newConcurrency() concurrency {
	return concurrency{calls: firstConcurrency, survived: firstConcurrency, unloaded: math.Inf(1)}
}

func (l *concurrency) limit() int { return int(l.calls) }

// begin starts a round after the call with the number started.
func (l *concurrency) begin(next phase, calls float64, started uint64) {
	if next != steady {
		l.low = 0
		l.high = 0
	}
	l.phase = next
	l.calls = min(max(calls, 1), mostConcurrency)
	l.round = round{after: started}
}

// answered notes a call whose requests took each, and reports whether the round is complete.
func (l *concurrency) answered(number uint64, requests int, each time.Duration) bool {
	l.suspectDown = false
	r := &l.round
	if number <= r.after {
		return false
	}
	// Failures come back sooner than answers. Those of later calls would make a higher concurrency look costly.
	failures := len(r.failed)
	r.failed = slices.DeleteFunc(r.failed, func(n uint64) bool { return n < number })
	failures -= len(r.failed)
	cost := each.Seconds() * float64(requests+failures) / float64(requests)
	r.answers++
	r.sum += cost
	r.squares += cost * cost
	r.slowest = max(r.slowest, each)

	if r.answers < l.limit() {
		return false
	}
	mean, margin := r.cost()
	precise := r.answers >= leastAnswers && margin <= mean/10
	return l.phase == rising || precise || r.answers >= roundAnswers
}

func (l *concurrency) failed(number uint64) {
	if number > l.round.after && len(l.round.failed) < mostConcurrency {
		l.round.failed = append(l.round.failed, number)
	}
}

// endRound follows the table. timeout is how long an answer may take.
func (l *concurrency) endRound(started uint64, timeout time.Duration, now time.Time) {
	next, factor := l.decide()
	calls := l.calls * factor
	if factor > 1 {
		calls = max(l.calls, min(calls, l.most(timeout, now)))
	}
	l.previous, _ = l.round.cost()
	l.survived = l.calls
	l.begin(next, calls, started)
}

// decide returns the next phase, and the factor for the concurrency.
func (l *concurrency) decide() (phase, float64) {
	mean, margin := l.round.cost()
	if l.phase == falling {
		l.unloaded = mean + margin
		return l.decideFalling(mean, margin)
	}
	l.unloaded = min(l.unloaded, mean+margin)
	allowed := slowdown*l.unloaded + slack
	switch {
	case !l.round.wanted && mean-margin <= 2*allowed:
		return l.phase, 1 // there was too little to send to learn anything
	case l.phase == steady:
		return l.decideSteady(mean, allowed)
	case mean-margin > allowed:
		return falling, 0.5
	}
	return rising, 2
}

func (l *concurrency) decideSteady(mean, allowed float64) (phase, float64) {
	if queue := mean > (l.unloaded+allowed)/2; queue {
		l.high++
		l.low = 0
	} else {
		l.low++
	}
	switch {
	case l.high >= highRounds:
		return falling, 0.5
	case l.low >= lowRounds:
		return rising, 2
	}
	// The root takes half of the step, which damps the noise of a round.
	return steady, min(max(math.Sqrt(allowed/mean), 0.7), 1.4)
}

func (l *concurrency) decideFalling(mean, margin float64) (phase, float64) {
	fellMuch := mean+margin+slack < 0.6*l.previous
	switch {
	case fellMuch && l.limit() == 1:
		return steady, 1
	case fellMuch:
		return falling, 0.5
	}
	return steady, 2
}

// most returns how far the concurrency may rise after this round.
func (l *concurrency) most(timeout time.Duration, now time.Time) float64 {
	// At worst, the added calls only wait in a queue. They must not wait into their timeout.
	room := (timeout * 2 / 3).Seconds() / max(l.round.slowest.Seconds(), slack)
	most := float64(l.limit()) * room
	if now.Before(l.ceilingTill) {
		return min(most, l.ceiling)
	}
	return most
}

// timedOut halves the concurrency, once for the calls that were in flight together.
func (l *concurrency) timedOut(number, started uint64) {
	if number > l.cutAfter {
		l.cutAfter = started
		l.begin(rising, l.calls/2, started)
	}
}

// down starts again from the first concurrency, so that an endpoint that returns does not meet the whole
// backlog at once. It takes two calls in a row, since one lane may be down while the others work.
func (l *concurrency) down(started uint64, now time.Time) {
	if !l.suspectDown {
		l.suspectDown = true
		return
	}
	if l.limit() > int(l.survived) {
		if now.Sub(l.ceilingTill) > longestCeiling {
			l.ceilingFor = 0
		}
		l.ceiling = max(l.survived, firstConcurrency)
		l.ceilingFor = min(max(4*l.ceilingFor, shortestCeiling), longestCeiling)
		l.ceilingTill = now.Add(l.ceilingFor)
	}
	l.unloaded = math.Inf(1)
	l.begin(rising, min(l.calls, firstConcurrency), started)
	l.survived = l.calls
}
