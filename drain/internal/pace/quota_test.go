package pace

import (
	"testing"
	"time"
)

// roundOf ends a round of 100 requests at the present gap, of which that many were accepted.
func roundOf(q *quota, accepted int, now *time.Time) {
	q.round = quotaRound{
		began: *now, calls: make([]uint64, 100), sending: 100 * q.gap,
		tally: tally{accepted, 100 - accepted}, attempts: attemptsIfThrottled,
	}
	*now = now.Add(q.round.sending)
	q.endRound(*now)
}

func TestTheGapFollowsTheAcceptedShare(t *testing.T) {
	for accepted, want := range map[int]time.Duration{100: 35 * ms, 50: 100 * ms, 10: 500 * ms, 1: time.Second} {
		q := quota{gap: 70 * ms}
		roundOf(&q, accepted, new(time.Unix(1e9, 0)))
		between(t, "gap", q.gap, want-ms, want+ms)
	}
}

func TestWhenRefusalsCountAsRandom(t *testing.T) {
	for name, tc := range map[string]struct {
		rounds []int
		want   bool
	}{
		"slowing down does not help": {[]int{50, 50, 50, 50, 50}, true},
		"too many to be random":      {[]int{35, 35, 35, 35, 35}, false},
		"more at a higher rate":      {[]int{50, 50, 50, 50, 50, 30, 30}, false},
		"a second guess":             {[]int{50, 50, 50, 50, 50, 39, 39, 50, 50, 50}, false},
		"the quota was exhausted":    {[]int{15, 50, 50, 50, 50, 50}, false},
	} {
		q, now := quota{gap: 10 * ms}, time.Unix(1e9, 0)
		for _, accepted := range tc.rounds {
			roundOf(&q, accepted, &now)
		}
		equal(t, name, now.Before(q.randomTill), tc.want)
	}
}

func TestAShorterRetryAfterDoesNotReplaceALongerOne(t *testing.T) {
	d := newDriver()
	calls := d.fill()
	d.End(calls[0], retryAfter(time.Minute), d.now)
	d.End(calls[1], retryAfter(time.Second), d.now)
	d.RetryNow()
	equal(t, "wait", d.wait(), time.Minute)
}

func TestRetryAfterCutsTheRateAndSlowsItsRise(t *testing.T) {
	for sending, want := range map[time.Duration]time.Duration{time.Second: 20 * ms, time.Hour: 11500 * time.Microsecond} {
		now := time.Unix(1e9, 0)
		q := quota{gap: 10 * ms, sinceWait: 100, notBefore: now.Add(-sending)}
		q.toldToWait(retryAfter(3*time.Second), ms, now)
		between(t, "gap", q.gap, want-1, want+1)
		roundOf(&q, 100, &now)
		between(t, "gap after a round without refusals", q.gap, want*9/10, want*99/100)
	}
}

func TestWhatARoundCounts(t *testing.T) {
	for name, tc := range map[string]struct {
		events      func(*driver)
		least, most time.Duration
	}{
		"not an outage": {func(d *driver) {
			d.repeat(4, accepted)
			d.refuseFor(time.Minute, throttled)
			d.repeat(4, accepted)
		}, 0, 0},
		"not idle time": {func(d *driver) {
			for range 14 {
				d.pass(time.Second)
				d.repeat(1, throttled, accepted)
			}
		}, ms, 2 * ms},
		"a partly accepted request as both": {func(d *driver) {
			d.repeat(30, Answer{Accepted: 1, Failure: Throttled})
		}, ms, 2 * ms},
	} {
		d := newDriver()
		d.repeat(1, throttled, accepted)
		tc.events(d)
		between(t, name, d.stream(0).quota.gap, tc.least, tc.most)
	}
}

func TestTheQuotaYieldsToTheThrottle(t *testing.T) {
	d := withLowQuota()
	d.stream(0).quota = &quota{gap: time.Second}
	d.call(ms, accepted)
	equal(t, "gap", d.stream(0).quota.gap, 100*ms)
}

func TestRetryAfterUndoesTheLastRise(t *testing.T) {
	q, now := quota{gap: 10 * ms, sinceWait: 100}, time.Unix(1e9, 0)
	roundOf(&q, 100, &now)
	q.toldToWait(retryAfter(time.Second), ms, now)
	equal(t, "gap", q.gap, 10*ms)
}

func TestASmallSampleDoesNotDisproveRandomRefusals(t *testing.T) {
	for scale, want := range map[int]int{1: 0, 10: 1} {
		q := quota{gap: 10 * ms, proof: tally{accepted: 43 * scale, refused: 29 * scale}}
		q.random = q.proof.share()
		q.sinceRandom = tally{accepted: 69 * scale, refused: 75 * scale}
		q.reviewRandom()
		equal(t, "doubts", q.doubts, want)
	}
}

func TestBurstsAreSpacedBeforeTheRateIsCut(t *testing.T) {
	for gap, want := range map[time.Duration]time.Duration{0: 100 * ms, 100 * ms: 200 * ms} {
		now := time.Unix(1e9, 0)
		q := quota{gap: gap}
		q.round = quotaRound{
			began: now, calls: make([]uint64, 28), sending: 28 * 100 * ms,
			tally: tally{accepted: 10, refused: 18}, attempts: attemptsIfThrottled,
		}
		q.endRound(now)
		between(t, "gap", q.gap, want-ms, want+ms)
	}
}
