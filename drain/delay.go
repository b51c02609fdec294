package drain

import (
	"time"

	"github.com/weir-agent/weir/internal/base/histogram"
	"github.com/weir-agent/weir/internal/delivery/order"
)

// delayMeter measures a Delay. It is not safe for concurrent use.
type delayMeter struct {
	times *histogram.Histogram
	// Two periods, so that the figure does not vanish when a new one begins.
	present, previous delayPeriod
}

type delayPeriod struct {
	began   time.Time
	longest time.Duration
}

const delayPeriodLength = order.Transient

func newDelayMeter() delayMeter { return delayMeter{times: newLatency()} }

// add counts a record that was stored at that time, and is delivered now.
func (m *delayMeter) add(stored, now time.Time) {
	m.count(stored, now)
	if now.Sub(m.present.began) >= delayPeriodLength {
		m.previous = m.present
		m.present = delayPeriod{began: now}
	}
	m.present.longest = max(m.present.longest, now.Sub(stored))
}

// count is like add, but leaves Delay.Recent alone.
func (m *delayMeter) count(stored, now time.Time) { m.times.Add(max(now.Sub(stored), 0), 1) }

func (m *delayMeter) snapshot(now time.Time) Delay {
	d := Delay{Times: m.times.Times()}
	for _, period := range []delayPeriod{m.previous, m.present} {
		if now.Sub(period.began) < 2*delayPeriodLength {
			d.Recent = max(d.Recent, period.longest)
			d.IsRecent = true
		}
	}
	return d
}

// newLatency returns an empty histogram for append-to-delivery latency.
func newLatency() *histogram.Histogram {
	return histogram.New(time.Millisecond, 5*time.Millisecond, 10*time.Millisecond, 25*time.Millisecond,
		50*time.Millisecond, 100*time.Millisecond, 250*time.Millisecond, 500*time.Millisecond, time.Second,
		5*time.Second, 30*time.Second, 5*time.Minute, time.Hour, 24*time.Hour)
}
