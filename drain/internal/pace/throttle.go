package pace

import (
	"math"
	"time"
)

// throttle is the backoff of a stream whose quota is too low to be measured in rounds, or reopens only after
// a while. Unlike a Backoff, it covers all shards, and an accepted request does not reset it.
//
// A streak is refusals in a row, and a cycle is accepted requests followed by a streak. The interval is the
// pause after a refusal. It grows exponentially with the refusals that a cycle's accepted requests have not
// earned, and shrinks with those that they leave unused. So it settles where the two balance, whatever the
// limiter's algorithm and however many senders share it.
//
//	after                          the next request waits
//	the first refusal              half of the interval, since a token bucket was only just empty
//	a further refusal              the interval, or longer as the streak lasts
//	the first accepted requests    the spacing, since a limiter may allow no burst
//	further accepted requests      less and less, which fills a window and finds a raised quota
//
// The first streak is taken for an outage, and leaves no interval behind.
type throttle struct {
	next     time.Time     // when a request other than a probe may start
	interval time.Duration // 0 if no low quota is known
	spacing  time.Duration // between the first requests after a streak

	inFlight int

	cycle      tally
	cycleBegan time.Time // zero until a streak has ended
	streak     streak
	lastStreak time.Duration // how long the previous one lasted

	// An unhealthy backend refuses a share of the requests at any rate, and so does a high quota that other senders
	// use up. The interval would then grow without end. A check tells both from a low quota: a few quick retries,
	// all of which a low quota refuses.
	checked   time.Duration // the interval at the last check
	unchecked int           // cycles since then
	passed    int           // checks in a row that ended with an accepted request
	// hadShortStreak makes checks more frequent. A low quota rarely reopens within leastStreak, and each check costs
	// it refusals.
	hadShortStreak bool
}

// streak is refusals in a row. Its zero value means that the last request was not refused.
type streak struct {
	refusal     Failure
	began, last time.Time
	first       uint64 // the number of the first refused call
	after       uint64 // calls up to this number were in flight at the last refusal
	pauses      int
	checks      int // retries that are left of a check
}

func (s *streak) active() bool { return s.refusal != None }

// long reports whether the streak has lasted too long to be chance.
func (s *streak) long() bool { return s.last.Sub(s.began) >= leastStreak }

const (
	// A streak suggests a low quota if it lasts leastStreak.
	leastStreak = time.Second
	// leastInterval is where the quota type takes over.
	leastInterval = 100 * time.Millisecond
	// Each refusal that was not earned multiplies the interval by exp(intervalGain), up to mostGrowth a cycle.
	intervalGain = 0.2
	mostGrowth   = 1.5
	// After spacedRequests, each accepted request multiplies the wait by speedUp, down to leastSpacing.
	spacedRequests = 3
	speedUp        = 0.75
	leastSpacing   = 1.0 / 32
	// A window that was closed for some time is assumed to stay closed for closedAgain of that time.
	closedAgain = 0.7
	// pauseJitter keeps senders from retrying in step.
	pauseJitter = 0.2
	// A check has checkRetries. It is due when the interval has doubled, or after checkCycles. After a short
	// streak, a growth by checkGrowth is enough.
	checkGrowth  = 1.4
	checkRetries = 3
	checkCycles  = 32
	// checksToPass in a row show that there is no low quota.
	checksToPass = 3
	// The quota is forgotten after forgetAccepted requests without a refusal, or after forgetTime and a few
	// intervals.
	forgetAccepted = 256
	forgetTime     = 5 * time.Minute
)

// refusalsEarned returns how many refusals the interval aims at for each accepted request.
func refusalsEarned(refusal Failure) float64 {
	if refusal == Unavailable {
		return 1
	}
	return 0.4
}

// start notes a call.
func (h *throttle) start(now time.Time) {
	if gap := h.gap(now); gap > 0 {
		h.next = latest(h.next, now.Add(gap))
	}
	h.inFlight++
}

// gap returns how long other calls wait after one that starts now, unless its answer changes that.
func (h *throttle) gap(now time.Time) time.Duration {
	lasted := now.Sub(h.streak.began)
	if h.streak.active() && h.inFlight == 0 && lasted >= leastInterval {
		return max(h.interval, min(lasted/2, time.Second)) // one call is enough to see whether the quota is back
	}
	if h.spacing == 0 {
		return 0
	}
	unspaced := max(h.cycle.accepted+1-spacedRequests, 0)
	return scale(h.spacing, max(math.Pow(speedUp, float64(unspaced)), leastSpacing))
}

// end notes an answer. started is the number of the last call that has started.
func (h *throttle) end(t *Permit, a Answer, started uint64, w Waits, now time.Time) {
	h.inFlight--
	admitted := a.Accepted
	if h.admitsFailure(a) {
		admitted = max(admitted, 1)
	}
	if admitted > 0 {
		h.accepted(t, admitted, w, now)
	}
	if a.overQuota() {
		h.refused(t, a, started, w, now)
	} else if a.Failure > BadRecord {
		h.streak = streak{}
	}
}

// admitsFailure reports whether a request that was not accepted has still passed the rate limiter.
func (h *throttle) admitsFailure(a Answer) bool {
	if a.Refusal != None {
		return a.Failure == BadRecord
	}
	// An outage can alternate between 503 and other errors, which must not look like a quota.
	hasQuota := h.interval > 0 || h.streak.refusal == Throttled
	return hasQuota || a.Failure <= BadRecord
}

func (h *throttle) refused(t *Permit, a Answer, started uint64, w Waits, now time.Time) {
	s := &h.streak
	// Refusals come back sooner than acceptances. While other calls are in flight, this one may be chance.
	maybeChance := h.inFlight > 0 && h.interval == 0 && !s.long()
	if !s.active() || maybeChance {
		*s = streak{began: now, first: t.Number, checks: h.beginCheck(a.RetryAfter)}
	}
	s.refusal = a.Refusal
	s.last = now
	if t.kind == Probe || t.Number <= s.after { // the pause has begun already
		h.cycle.refused++
		return
	}
	s.after = started
	if s.checks > 0 {
		s.checks--
		h.next = t.Started.Add(h.checkGap(w))
		return
	}
	h.cycle.refused++
	s.pauses++
	jitter := 1 + pauseJitter*(2*w.Jitter()-1)
	h.next = now.Add(scale(min(h.pause(a, now), max(w.Longest(), h.interval)), jitter))
}

// beginCheck returns the retries of a check if one is due, or 0.
func (h *throttle) beginCheck(retryAfter time.Duration) int {
	growth := 2.0
	if h.hadShortStreak {
		growth = checkGrowth
	}
	due := h.interval >= scale(h.checked, growth) || h.unchecked >= checkCycles || h.passed > 0
	// A quota also accepts a retry that has waited for Retry-After, unless many senders share it.
	conclusive := h.interval > 32*retryAfter
	if !due || !conclusive {
		return 0
	}
	h.checked = h.interval
	h.unchecked = 0
	return checkRetries
}

// checkGap returns the time between the starts of a check's retries. A high quota refills in that time, and a low
// one does not. Without a gap, all retries to a nearby endpoint would meet the same empty token bucket.
func (h *throttle) checkGap(w Waits) time.Duration {
	return scale(min(h.interval/16, leastInterval/10), 0.5+w.Jitter())
}

// checking reports whether the next request is a retry of a check.
func (h *throttle) checking() bool { return h.streak.active() && h.streak.pauses == 0 }

// pause follows the table for a refusal.
func (h *throttle) pause(a Answer, now time.Time) time.Duration {
	lasted := now.Sub(h.streak.began)
	switch {
	case h.streak.pauses == 1:
		return h.interval / 2
	case h.interval > 0:
		return max(h.interval, lasted/2, scale(h.lastStreak, closedAgain)-lasted)
	case a.Refusal == Unavailable, a.RetryAfter > 0:
		// The end of an outage should be noticed soon, and Retry-After is usually long enough.
		return lasted / 24
	}
	return lasted / 2
}

func (h *throttle) forget() { *h = throttle{inFlight: h.inFlight, hadShortStreak: h.hadShortStreak} }

// accepted notes the accepted requests of a call.
func (h *throttle) accepted(t *Permit, requests int, w Waits, now time.Time) {
	// A call that started before the streak does not show that it is over.
	if h.streak.active() && t.Number > h.streak.first {
		h.endCycle(t, w)
		h.streak = streak{}
		h.next = t.Started.Add(h.spacing)
	}
	h.cycle.accepted += requests
	stale := h.cycle.accepted > forgetAccepted || now.Sub(h.cycleBegan) > forgetTime+8*h.interval
	if stale && !h.streak.active() {
		h.forget()
	}
}

// endCycle sets the interval and the spacing. t is the accepted call that has ended the streak.
func (h *throttle) endCycle(t *Permit, w Waits) {
	lasted := t.Started.Sub(h.streak.began)
	isShort := lasted < leastStreak
	h.hadShortStreak = h.hadShortStreak || isShort
	if h.interval == 0 && isShort {
		return
	}
	h.endCheck(t, lasted)
	if h.passed == checksToPass {
		h.forget()
		return
	}
	accepted := time.Duration(max(h.cycle.accepted, 1))
	h.interval = h.nextInterval(lasted/accepted, w)
	if h.interval < leastInterval {
		h.interval = 0
		h.checked = 0
	}
	if !h.cycleBegan.IsZero() {
		// Without any spacing, a window would close on a full burst of requests.
		h.spacing = min(max(h.interval, leastInterval), t.Started.Sub(h.cycleBegan)/accepted)
	}
	h.lastStreak = lasted
	h.cycle = tally{}
	h.cycleBegan = t.Started
}

// endCheck notes whether the streak, which lasted that long, has ended within a check. A probe is a check too,
// because it does not wait for the pause.
func (h *throttle) endCheck(t *Permit, lasted time.Duration) {
	h.unchecked++
	// To a distant endpoint, the retries alone can take long enough for the quota to refill.
	tooSlow := h.passed == 0 && lasted > h.interval/4
	failed := h.streak.pauses > 0 || tooSlow
	if failed && t.kind != Probe {
		h.passed = 0
		return
	}
	h.passed++
}

// nextInterval returns the interval after this cycle. waited is the streak's time for each accepted request.
func (h *throttle) nextInterval(waited time.Duration, w Waits) time.Duration {
	unearned := float64(h.cycle.refused) - float64(h.cycle.accepted)*refusalsEarned(h.streak.refusal)
	// After Retry-After, a shared quota also accepts a probe now and then.
	singleProbe := h.passed == 1 && h.streak.pauses > 0
	switch {
	case h.passed > 0 && !singleProbe:
		return min(h.interval, max(h.interval/2, leastInterval))
	case h.interval > 0:
		factor := min(max(math.Exp(intervalGain*unearned), 0.5), mostGrowth)
		return min(scale(h.interval, factor), 3*w.Longest()) // each of many senders may get less than one a minute
	case unearned > 0 && !h.cycleBegan.IsZero():
		return min(waited, w.Most)
	}
	return 0
}

func scale(d time.Duration, factor float64) time.Duration { return time.Duration(float64(d) * factor) }
