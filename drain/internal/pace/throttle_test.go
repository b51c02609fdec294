package pace

import (
	"testing"
	"time"
)

// refuseFor refuses the calls that would start within that time.
func (d *driver) refuseFor(length time.Duration, a Answer) {
	for end := d.now.Add(length); d.now.Add(d.wait()).Before(end); {
		d.call(ms, a)
	}
}

func (d *driver) throttle() *throttle { return &d.stream(0).throttle }

// withLowQuota returns a driver that has learned and checked an interval of 4 s.
func withLowQuota() *driver {
	const interval = 4 * time.Second
	d := newDriver()
	*d.throttle() = throttle{interval: interval, spacing: interval, checked: interval, cycleBegan: d.now}
	return d
}

func TestThePauseGrowsWithTheStreak(t *testing.T) {
	for _, tc := range []struct {
		answer       Answer
		lasted, want time.Duration
	}{
		{throttled, 20 * time.Second, 10 * time.Second},
		{throttled, time.Hour, 50 * time.Second},
		{unavailable, 2 * time.Minute, 5 * time.Second},
		{unavailable, time.Hour, 50 * time.Second},
		{retryAfter(ms), 2 * time.Minute, 5 * time.Second},
	} {
		d := newDriver()
		d.call(0, tc.answer)
		d.call(tc.lasted, tc.answer)
		between(t, "pause", d.wait(), tc.want, tc.want+ms)
		d.pass(d.wait())
		equal(t, "calls after the pause", len(d.fill()), 1)
	}
}

func TestRefusalsBesideSlowAnswersAreNoStreak(t *testing.T) {
	d := newDriver()
	d.start(Delivery)
	d.call(ms, throttled)
	d.call(3*time.Second, throttled)
	equal(t, "pause", d.wait(), 0)
}

func TestTheSecondLongStreakShowsALowQuota(t *testing.T) {
	d := newDriver()
	for _, want := range []bool{false, true} {
		d.refuseFor(3*time.Second, throttled)
		d.call(ms, accepted)
		equal(t, "low quota", d.HasLowQuota(0), want)
	}
	between(t, "spacing", d.wait(), 3*time.Second, 5*time.Second)
}

func TestTheIntervalBalancesRefusalsAndAcceptances(t *testing.T) {
	for _, tc := range []struct {
		accepted, refused int
		refusal           Answer
		want              time.Duration
	}{
		{5, 2, throttled, 4000 * ms},
		{5, 3, throttled, 4885 * ms},
		{5, 1, throttled, 3274 * ms},
		{1, 9, throttled, 6000 * ms},
		{3, 3, unavailable, 4000 * ms},
	} {
		d := withLowQuota()
		d.repeat(tc.accepted, accepted)
		d.repeat(tc.refused, tc.refusal)
		d.repeat(1, accepted)
		between(t, "interval", d.throttle().interval, tc.want, tc.want+ms)
	}
}

func TestWaitsUnderALowQuota(t *testing.T) {
	d := withLowQuota()
	d.throttle().lastStreak = time.Minute
	for _, want := range []time.Duration{4000, 4000, 4000, 3000, 2250} {
		d.call(0, accepted)
		equal(t, "after an accepted request", d.wait(), want*ms)
	}
	d.call(0, throttled)
	equal(t, "after the first refusal", d.wait(), 2*time.Second)
	d.call(0, throttled)
	equal(t, "for the window to reopen", d.wait(), 40*time.Second)
	_, ok := d.Ask(Lane{}, Probe, d.now)
	equal(t, "a probe may start", ok, true)
}

func TestWhatEndsALowQuota(t *testing.T) {
	for name, events := range map[string]func(*driver){
		"many accepted requests": func(d *driver) { d.repeat(257, accepted) },
		"a long time":            func(d *driver) { d.call(time.Hour, accepted) },
		"accepted probes": func(d *driver) {
			for range 3 {
				d.call(ms, throttled)
				d.End(d.start(Probe), accepted, d.now)
			}
		},
		"refusals at any rate": func(d *driver) { d.repeat(10, throttled, accepted) },
	} {
		d := withLowQuota()
		events(d)
		equal(t, "low quota after "+name, d.HasLowQuota(0), false)
	}
}
