package orderkeys

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/weir-agent/weir/cmd/weir-bench/internal/proc"
)

// Others describes the latency of the keys with which nothing is wrong.
type Others struct {
	P99, Longest time.Duration
	Missing      int // events that had not arrived after the grace period; they count with the time until then
	PeakRSS      int64
}

const (
	eventsPerSecond = 200
	grace           = 20 * time.Second
)

// Flood is the events of some keys, pushed as fast as possible.
type Flood struct {
	Keys, Events int
	Bytes        int // of each event, at least
	// What happens to the first event of each key.
	Fails, Hangs bool
}

func (f Flood) push(ctx context.Context, r *run) error {
	const otherFields = 35
	i, text := -1, strings.Repeat("x", max(f.Bytes-otherFields, 0))
	return r.push(ctx, f.Events, func() event {
		i++
		first := i < f.Keys
		return event{Order: -1 - i%f.Keys, Step: 1 + i/f.Keys, Fails: first && f.Fails, Hangs: first && f.Hangs, Text: text}
	})
}

// Beside measures the latency of 200 events a second for other keys. The flood begins after a second.
func (s Setup) Beside(ctx context.Context, dir string, f Flood, duration time.Duration) (o Others, err error) {
	err = s.with(ctx, dir, func(r *run) error {
		flooded := make(chan error, 1)
		timer := time.AfterFunc(time.Second, func() { flooded <- f.push(ctx, r) })
		defer timer.Stop()
		o, err = r.steady(ctx, time.Second+duration, func(i int) (int, bool) { return i % 1000, true })
		err = errors.Join(err, <-flooded)
		r.mu.Lock()
		defer r.mu.Unlock()
		if (f.Fails || f.Hangs) && r.lastStep[-1] > 0 {
			return errors.New("order: an event has overtaken the one that fails")
		}
		return err
	})
	return o, err
}

// Zipf returns a function that draws one of 1,000 keys. Key 0 is the most frequent, with about 18%.
func Zipf() func() int {
	zipf := rand.NewZipf(rand.New(rand.NewPCG(1, 1)), 1.1, 1, 999)
	return func() int { return int(zipf.Uint64()) }
}

// Skewed pushes 200 events a second with Zipf keys, and measures the latency of all but the ten most frequent keys.
func (s Setup) Skewed(ctx context.Context, dir string, duration time.Duration) (o Others, err error) {
	err = s.with(ctx, dir, func(r *run) error {
		draw := Zipf()
		o, err = r.steady(ctx, duration, func(int) (int, bool) {
			key := draw()
			return key, key >= 10
		})
		return err
	})
	return o, err
}

// steady pushes events at an even rate, and returns the latency of those that next marks as measured.
func (r *run) steady(ctx context.Context, duration time.Duration, next func(i int) (key int, measured bool),
) (o Others, err error) {
	const together = 4 // events in a push, so that a slow sync does not lower the rate
	began, steps, awaited := time.Now(), map[int]int{}, 0
	for i := 0; i < int(duration.Seconds()*eventsPerSecond) && err == nil; {
		due := began.Add(time.Duration(i) * time.Second / eventsPerSecond)
		time.Sleep(time.Until(due))
		err = r.push(ctx, together, func() event {
			key, measured := next(i)
			i++
			steps[key]++
			e := event{Order: key, Step: steps[key]}
			if measured {
				e.Pushed = due.UnixNano()
				awaited++
			}
			return e
		})
	}
	if err != nil {
		return o, err
	}
	var latencies []time.Duration
	for end := time.Now().Add(grace); len(latencies) < awaited && time.Now().Before(end) && ctx.Err() == nil; {
		time.Sleep(100 * time.Millisecond)
		r.mu.Lock()
		latencies = slices.Clone(r.latencies)
		if r.inversions > 0 {
			err = errors.New("order: an event has arrived after a later one of its key")
		}
		r.mu.Unlock()
	}
	if awaited == 0 {
		return o, errors.New("order: the duration is too short to measure an event")
	}
	o.Missing = max(awaited-len(latencies), 0)
	latencies = append(latencies, slices.Repeat([]time.Duration{grace}, o.Missing)...)
	slices.Sort(latencies)
	o.P99 = latencies[len(latencies)*99/100]
	o.Longest = slices.Max(latencies)
	usage, unknown := proc.UsageOf(r.daemon.PID())
	o.PeakRSS = usage.PeakRSS
	return o, errors.Join(err, unknown, ctx.Err())
}

// Recovered returns the events per second of one key whose n events have waited in the dead-letter queue.
func (s Setup) Recovered(ctx context.Context, dir string, n int) (perSecond float64, err error) {
	err = s.with(ctx, dir, func(r *run) error {
		const stuckFor = 4 // seconds
		if err := (Flood{Keys: 1, Events: n, Fails: true}).push(ctx, r); err != nil {
			return err
		}
		if _, err := r.steady(ctx, stuckFor*time.Second, func(i int) (int, bool) { return i, true }); err != nil {
			return err
		}
		r.repaired.Store(true)
		if err := r.await(ctx, stuckFor*eventsPerSecond+1); err != nil {
			return err
		}
		began := time.Now()
		err := r.await(ctx, stuckFor*eventsPerSecond+n)
		perSecond = float64(n) / time.Since(began).Seconds()
		return err
	})
	return perSecond, err
}
