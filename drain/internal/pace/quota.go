package pace

import (
	"math"
	"slices"
	"time"
)

// quota spaces the requests of a stream that the endpoint throttles. It aims a little above the rate that
// is accepted, because a refusal is cheap and only a refusal shows where the limit is.
//
// At the end of a round of answers, the rate is multiplied by the accepted share and by the attempts that
// an accepted request pays for. Against a real quota, a lower rate raises that share. If it does not, the
// refusals are random, and that share counts as whole for a while.
type quota struct {
	notBefore time.Time     // the end of a Retry-After
	gap       time.Duration // between two requests; 0 is none
	next      time.Time     // when the gap ends

	sinceWait    int // requests accepted since the last Retry-After
	slowRiseTill time.Time
	lastRise     float64 // the factor of the last round, until a Retry-After has undone it
	lastCut      float64 // the factor of the last round if it lowered the rate, or 0

	round        quotaRound
	lastStart    time.Time
	lastAccepted time.Time
	retrying     bool // the last answer was a failure

	// The rounds since the share last changed, and the shortest gap in them.
	alike      tally
	alikeGap   time.Duration
	alikeSince time.Time

	random      float64 // the share that is accepted at any rate
	randomTill  time.Time
	proof       tally // the requests that gave that share
	sinceRandom tally
	doubts      int // signs that the quota is real
}

const (
	// The attempts that an accepted request pays for, by the failure of the others. Neither just makes up
	// for the sick servers among a few, where the rate would neither rise nor fall.
	attemptsIfThrottled   = 1.4
	attemptsIfUnavailable = 3.5
	// The bounds of the gap. Still lower quotas are left to the throttle.
	leastGap   = 10 * time.Microsecond
	longestGap = time.Second
	// Refusals without an acceptance for outageTime say nothing about the quota.
	outageTime = 2 * longestGap
	// longestRound bounds the memory of a round in an outage.
	longestRound = 1 << 16
	// Refusals are random if the share is the same at 1/uselessCut of the rate, for randomProof. By then,
	// others that share a quota have slowed down too.
	randomProof  = 5 * time.Second
	uselessCut   = 3
	randomMemory = time.Minute
	// A quota that many senders share looks random to each, and they must not drive each other up. So the
	// factor of random refusals is at least plausibleFactor, and their share stays above disprovingShare of
	// what it was. Each doubt makes the proof four times as long. A factor below exhaustedFactor raises all.
	plausibleFactor = 0.59
	disprovingShare = 0.82
	exhaustedFactor = 0.25
	mostDoubts      = 3
	// A Retry-After divides the rate by at least leastCut, and undoes the rise of the last round.
	leastCut = 1.15
	// For slowRiseTime after a Retry-After, the rate rises by at most slowRise in a second.
	slowRise     = 0.025
	slowRiseTime = 30 * time.Second
)

// quotaRound is the requests that started with the present gap.
type quotaRound struct {
	began    time.Time
	calls    []uint64      // their numbers
	failures []Failure     // of each call, as far as known
	partly   int           // calls that were accepted in part, and count as both
	sending  time.Duration // between their starts

	tally
	attempts float64 // that an accepted request pays for
}

// tally counts requests.
type tally struct{ accepted, refused int }

func (t tally) share() float64 { return float64(t.accepted) / float64(max(t.total(), 1)) }

func (t tally) total() int { return t.accepted + t.refused }

// clearlyBelow reports whether the share of t is lower than that of u by more than two standard errors.
func (t tally) clearlyBelow(u tally) bool {
	return u.share()-t.share() > 2*math.Sqrt(t.variance()+u.variance())
}

// variance returns the variance of the share.
func (t tally) variance() float64 { return t.share() * (1 - t.share()) / float64(max(t.total(), 1)) }

func (t *tally) add(more tally) {
	t.accepted += more.accepted
	t.refused += more.refused
}

// start notes a call. usual is the time of an answer.
func (q *quota) start(number uint64, usual time.Duration, now time.Time) {
	interval := now.Sub(q.lastStart)
	if !q.retrying { // then a long interval only shows that there was nothing to send
		interval = min(interval, max(q.gap, usual))
	}
	if len(q.round.calls) >= longestRound {
		q.round = quotaRound{began: now}
	}
	q.round.sending += min(interval, longestGap)
	q.round.calls = append(q.round.calls, number)
	q.round.failures = append(q.round.failures, None)
	q.lastStart = now
	q.next = nextStart(q.next, q.gap, now)
}

// answered notes an answer, and reports whether the round is complete.
func (q *quota) answered(number uint64, a Answer, now time.Time) bool {
	q.sinceWait += a.Accepted
	q.retrying = a.Accepted == 0 && a.RetryAfter == 0
	if a.Accepted > 0 {
		if now.Sub(q.lastAccepted) > outageTime+leastAnswers*q.gap {
			q.round = quotaRound{began: now}
		}
		q.lastAccepted = now
	}
	r := &q.round
	i, inRound := slices.BinarySearch(r.calls, number)
	if !inRound {
		return false
	}
	if a.RetryAfter == 0 { // otherwise see toldToWait
		r.failures[i] = a.Failure
	}
	if a.Accepted > 0 && r.failures[i] != None {
		r.partly++
	}
	if a.Accepted == 0 || i+1 < roundAnswers {
		return false
	}
	r.count(i + 1)
	return r.accepted >= leastAnswers/2
}

// count sets the tally to the first n calls. The last of them has been accepted. Refusals come back sooner
// than acceptances, so those that are still in flight will be accepted too.
func (r *quotaRound) count(n int) {
	r.tally = tally{accepted: r.partly}
	for _, failure := range r.failures[:n] {
		switch failure {
		case None, BadRecord:
			r.accepted++
		case Throttled:
			r.refused++
			r.attempts = attemptsIfThrottled
		case Unavailable:
			r.refused++
			r.attempts = attemptsIfUnavailable
		}
	}
}

// toldToWait obeys a Retry-After. Such a refusal is not cheap: an endpoint with a small burst stays idle for
// most of the wait. So the rate goes halfway to the average that it had with the wait included, and then
// rises only slowly. unpaced is the gap that the concurrency alone would give.
func (q *quota) toldToWait(a Answer, unpaced time.Duration, now time.Time) {
	sending := now.Sub(q.notBefore)
	if a.overQuota() && sending > 0 && q.sinceWait > 0 {
		cut := max(math.Sqrt(1+a.RetryAfter.Seconds()/sending.Seconds()), leastCut, q.lastRise)
		q.lastRise = 0
		q.setGap(max(q.gap, unpaced), 1/cut)
		q.slowRiseTill = now.Add(a.RetryAfter + slowRiseTime)
		q.round.began = now.Add(a.RetryAfter)
	}
	q.sinceWait = 0
	if at := now.Add(a.RetryAfter); at.After(q.notBefore) {
		q.notBefore = at
	}
}

// needless reports whether the endpoint has stopped throttling, going by a complete round.
func (q *quota) needless(now time.Time) bool {
	return q.gap == 0 && q.round.refused == 0 && now.After(q.notBefore.Add(slowRiseTime))
}

// endRound sets the gap.
func (q *quota) endRound(now time.Time) {
	actual := max(q.round.sending/time.Duration(len(q.round.calls)), leastGap)
	q.reviewRandom()
	factor := q.factor(now)
	q.lastCut = 0
	switch {
	case q.cutWasUseless(actual, now):
		q.random = q.alike.share()
		q.proof = q.alike
		q.randomTill = now.Add(randomMemory)
		q.gap = q.alikeGap
		q.alike = tally{}
		q.sinceRandom = tally{}
	case factor < 1 && q.gap == 0:
		// Without a gap, requests come in bursts, which can be refused at a mean rate far below the quota.
		// A cut from that rate would take many slow rounds to undo, so first see what even spacing does.
		q.setGap(actual, 1)
	case factor < 1:
		q.setGap(actual, factor)
		q.lastCut = factor
	case q.gap < actual/4: // it holds nothing back
		q.gap = 0
		if now.Before(q.randomTill) {
			q.randomTill = now.Add(randomMemory)
		}
	default:
		q.setGap(q.gap, factor)
		q.lastRise = factor
	}
	q.round = quotaRound{began: now}
}

// reviewRandom stops taking refusals for random if their share has grown with the rate.
func (q *quota) reviewRandom() {
	if q.round.refused > 0 && q.round.share()*q.round.attempts < exhaustedFactor {
		q.doubts = mostDoubts
	}
	q.sinceRandom.add(q.round.tally)
	if q.sinceRandom.total() < 6*roundAnswers {
		return
	}
	disproved := q.sinceRandom.share() < disprovingShare*q.random && q.sinceRandom.clearlyBelow(q.proof)
	if disproved {
		q.randomTill = time.Time{}
		q.random = 0
	}
	switch {
	case disproved && q.gap > 0:
		q.doubts = min(q.doubts+1, mostDoubts)
	case !disproved && q.gap == 0:
		q.doubts = 0
	}
	q.sinceRandom = tally{}
}

// yield leaves the spacing to the throttle, except after a Retry-After.
func (q *quota) yield(now time.Time) {
	if now.Before(q.slowRiseTill) {
		return
	}
	q.gap = min(q.gap, leastInterval)
	q.round = quotaRound{began: now}
	// Senders that return from the throttle must not all take a shared quota for random refusals.
	q.doubts = max(q.doubts, 1)
}

// factor returns by how much the round changes the rate.
func (q *quota) factor(now time.Time) float64 {
	r := &q.round
	factor := r.attempts * r.share()
	if now.Before(q.randomTill) {
		factor /= q.random
	}
	switch {
	case r.refused == 0 && q.lastCut > 0:
		// The quota lies between this rate and the last, so try halfway. Doubling could repeat the same three
		// rates forever, since a quota without a burst refuses half of the requests at both of the higher ones.
		factor = 1 / math.Sqrt(q.lastCut)
	case r.refused == 0:
		factor = 2
	}
	if now.Before(q.slowRiseTill) {
		return min(factor, 1+slowRise*max(now.Sub(r.began).Seconds(), 0))
	}
	return factor
}

// setGap multiplies the rate that the gap from gives by factor, within bounds.
func (q *quota) setGap(from time.Duration, factor float64) {
	factor = min(max(factor, 1.0/32), 2)
	q.gap = min(time.Duration(float64(from)/factor), longestGap)
}

// cutWasUseless adds the round, which had that gap, to those with a like share. It reports whether the
// rate has fallen far among them.
func (q *quota) cutWasUseless(gap time.Duration, now time.Time) bool {
	share, before := q.round.share(), q.alike.share()
	changed := share > 2*before || share < before/2.5
	if changed || q.round.refused == 0 {
		q.alike = tally{}
		q.alikeGap = gap
		q.alikeSince = now
	}
	q.alike.add(q.round.tally)
	q.alikeGap = min(q.alikeGap, gap)
	enoughRounds := q.alike.total() >= 3*roundAnswers && now.Sub(q.alikeSince) >= randomProof<<(2*q.doubts)
	plausible := q.alike.share()*q.round.attempts >= plausibleFactor
	return q.gap >= uselessCut*q.alikeGap && enoughRounds && plausible
}
