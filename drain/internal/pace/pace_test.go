package pace

import (
	"testing"
	"time"
)

const ms = time.Millisecond

var (
	accepted    = Answer{Accepted: 1}
	throttled   = Answer{Failure: Throttled, Refusal: Throttled}
	unavailable = Answer{Failure: Unavailable, Refusal: Unavailable}
	timedOut    = Answer{Failure: TimedOut}
	down        = Answer{Failure: Down}
)

func retryAfter(d time.Duration) Answer {
	return Answer{Failure: Throttled, Refusal: Throttled, RetryAfter: d}
}

// driver is a Pace with default limits, a clock, and no jitter.
type driver struct {
	*Pace
	now     time.Time
	records int // in each call
}

func newDriver() *driver {
	waits := Waits{Least: 100 * ms, Most: 5 * time.Second, Jitter: func() float64 { return 0.5 }}
	p := New(Limits{RequestsPerShard: 4096, Timeout: 30 * time.Second, Waits: waits})
	return &driver{Pace: p, now: time.Unix(1e9, 0), records: 1}
}

func (d *driver) pass(t time.Duration) { d.now = d.now.Add(t) }

// wait returns how long the next call has to wait.
func (d *driver) wait() time.Duration {
	at, _ := d.Ask(Lane{}, Delivery, d.now)
	return max(at.Sub(d.now), 0)
}

func (d *driver) start(kind Kind) *Permit {
	return d.Start(Lane{}, kind, Size{d.records, d.records}, 1, d.now)
}

// call makes a call as soon as it may. The answer comes after took.
func (d *driver) call(took time.Duration, a Answer) {
	d.pass(d.wait())
	t := d.start(Delivery)
	d.pass(took)
	d.End(t, a, d.now)
}

// repeat makes a quick call for each answer, n times over.
func (d *driver) repeat(n int, answers ...Answer) {
	for range n {
		for _, a := range answers {
			d.call(ms, a)
		}
	}
}

// fill starts as many calls as it may.
func (d *driver) fill() (calls []*Permit) {
	for {
		if _, ok := d.Ask(Lane{}, Delivery, d.now); !ok {
			return calls
		}
		calls = append(calls, d.start(Delivery))
	}
}

// wave starts as many calls as it may, and answers them all after took.
func (d *driver) wave(took time.Duration, a Answer) {
	calls := d.fill()
	d.pass(took)
	for _, t := range calls {
		d.End(t, a, d.now)
	}
}

func equal[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: %v, want %v", what, got, want)
	}
}

func between(t *testing.T, what string, got, least, most time.Duration) {
	t.Helper()
	if got < least || got > most {
		t.Errorf("%s: %v, want %v to %v", what, got, least, most)
	}
}

func TestCallsThatHangBesideAcceptedOnesFreeTheirPlaces(t *testing.T) {
	d := newDriver()
	calls := d.fill()
	d.pass(10 * ms)
	d.End(calls[3], accepted, d.now)
	equal(t, "free places", len(d.fill()), 1)
	d.pass(time.Second)
	equal(t, "free places a second later", len(d.fill()), 3)
}

func TestTimeoutsHalveTheConcurrencyOnceAndLeaveTimeToFinish(t *testing.T) {
	d := newDriver()
	d.wave(2*time.Second, timedOut)
	equal(t, "concurrency", d.Concurrency(), 2)
	equal(t, "wait", d.wait(), 2*time.Second)
}

func TestAnImmediateTimeoutIsAnError(t *testing.T) {
	d := newDriver()
	d.wave(ms, timedOut)
	equal(t, "free places", len(d.fill()), 4)
}

func TestTheConcurrencyDoesNotRiseIntoAKnownTimeout(t *testing.T) {
	d := newDriver()
	d.wave(2*time.Second, timedOut)
	d.pass(d.wait())
	d.wave(1500*ms, accepted)
	equal(t, "concurrency", d.Concurrency(), 2)
}

func TestTheStrictestRateLimitApplies(t *testing.T) {
	for rates, want := range map[Rates]time.Duration{
		{}:                             0,
		{Requests: 0.5, Records: 100}:  2 * time.Second,
		{Requests: 10, Records: 100}:   time.Second,
		{Bytes: 10, Records: 1000_000}: 10 * time.Second,
	} {
		d := newDriver()
		d.limits.Rates = rates
		d.records = 100
		d.call(0, accepted)
		equal(t, "wait", d.wait(), want)
	}
}

func TestACallFromBeforeAHoldDoesNotEndIt(t *testing.T) {
	var b Backoff
	now, waits := time.Unix(1e9, 0), Waits{Hold: time.Minute, Jitter: func() float64 { return 0.5 }}
	b.Hold(2, waits, now)
	b.Fail(&Permit{Number: 2}, 2, waits, now)
	again, _ := b.Ask(now)
	equal(t, "held", b.Held(), true)
	equal(t, "pause", again.Sub(now), time.Minute)
}

func TestTheUsualTimeFollowsTheRequestsThatTheEndpointWorkedOn(t *testing.T) {
	d := newDriver()
	d.call(80*ms, accepted)
	d.call(160*ms, Answer{Failure: BadRecord})
	d.call(ms, throttled)
	equal(t, "usual time", d.usual, 90*ms)
}
