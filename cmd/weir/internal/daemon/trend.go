package daemon

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/cmd/weir/internal/condition"
	"github.com/weir-agent/weir/cmd/weir/internal/history"
)

const (
	// maxRestartGap is the longest downtime of weir across which an outage counts as the same one.
	maxRestartGap = 5 * time.Minute
	// trendSpan is the window for measuring the log's growth.
	trendSpan = 10 * time.Minute
)

// trend samples the status into the history.
type trend struct {
	history *history.History

	mu       sync.Mutex
	last     sampleTotals // guarded by mu, as is started
	started  bool
	letters  sizeSamples            // of the dead-letter files; guarded by mu
	backlogs map[string]sizeSamples // by sink; guarded by mu
}

// sizeSamples has the samples within trendSpan, oldest first. The history has no such series, so they begin anew at
// each start.
type sizeSamples []sizeSample

type sizeSample struct {
	at    time.Time
	bytes int64
}

func (s sizeSamples) with(bytes int64, now time.Time) sizeSamples {
	recent := slices.DeleteFunc(s, func(old sizeSample) bool { return now.Sub(old.at) > trendSpan })
	return append(recent, sizeSample{now, bytes})
}

// growth is in bytes per second.
func (s sizeSamples) growth(bytes int64, now time.Time) float64 {
	if len(s) == 0 || now.Sub(s[0].at) < history.Step {
		return 0
	}
	return float64(bytes-s[0].bytes) / now.Sub(s[0].at).Seconds()
}

// sampleTotals holds the counters at the time of a sample.
type sampleTotals struct {
	at                          time.Time
	accepted, delivered, errors uint64
	acks                        []admin.Bucket
}

// outage returns when the ongoing outage began. noticed is when this process first saw it. It may have
// begun before a restart, but not before oldest, the time of the oldest waiting record. If noticed is
// zero, outage describes the last past outage instead.
func (t *trend) outage(noticed, oldest, now time.Time) (since time.Time, lastOutage string) {
	from, to := t.history.LastOutage(now)
	switch {
	case noticed.IsZero() && from.IsZero():
		return noticed, ""
	case noticed.IsZero():
		return noticed, fmt.Sprintf("Deliveries last failed from %s to %s", from.Format("15:04"), to.Format("15:04"))
	case from.IsZero() || noticed.Sub(to) >= maxRestartGap:
		return noticed, ""
	}
	if from.Before(oldest) {
		from = oldest
	}
	if from.Before(noticed) {
		return from, ""
	}
	return noticed, ""
}

// growth returns the log's recent growth in bytes per second.
func (t *trend) growth(used int64, now time.Time) float64 {
	past := t.history.Since(now.Add(-trendSpan), now)
	if len(past) == 0 || now.Sub(past[0].At) < history.Step {
		return 0
	}
	return (float64(used) - float64(past[0].Sample[history.Used])) / now.Sub(past[0].At).Seconds()
}

// letterGrowth is like growth for the files of the dead-letter queues.
func (t *trend) letterGrowth(bytes int64, now time.Time) float64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.letters.growth(bytes, now)
}

// backlogGrowth is like growth for the backlog of a sink.
func (t *trend) backlogGrowth(sink *admin.SinkState, now time.Time) float64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.backlogs[sink.Name].growth(sink.BacklogBytes, now)
}

// sample adds the activity since the previous sample to the history.
func (t *trend) sample(st *admin.Status, failing bool, now time.Time) error {
	s, ok := t.measure(st, failing, now)
	if !ok {
		return nil
	}
	return t.history.Add(now, s) // without the lock, which the status needs
}

// measure returns the activity since its previous call, or false if there was none.
func (t *trend) measure(st *admin.Status, failing bool, now time.Time) (history.Sample, bool) {
	c := sampleTotals{at: now, acks: st.Producers.AckBuckets}
	for _, sh := range st.Shards {
		c.accepted += sh.AppendedRecords
	}
	for i := range st.Sinks {
		c.delivered += st.Sinks[i].Requeued.Delivered
		c.errors += st.Sinks[i].Requeued.Failed
		for _, sh := range st.Sinks[i].Shards {
			c.delivered += sh.Drain.Delivered
			c.errors += sh.Drain.Failed
		}
	}
	c.delivered /= uint64(len(st.Sinks)) // average over the sinks, for comparison with accepted
	t.mu.Lock()
	defer t.mu.Unlock()
	t.letters = t.letters.with(st.LetterFileBytes(), now)
	backlogs := map[string]sizeSamples{}
	for i := range st.Sinks {
		sink := &st.Sinks[i]
		backlogs[sink.Name] = t.backlogs[sink.Name].with(sink.BacklogBytes, now)
	}
	t.backlogs = backlogs
	s := history.Sample{
		history.Backlog: float32(st.BacklogRecords), history.Age: float32(st.OldestAgeSeconds),
		history.Used: float32(st.UsedBytes),
	}
	state := 0
	switch took := now.Sub(t.last.at).Seconds(); {
	case t.last.at.IsZero():
		t.last = c // a rate needs two samples
		return s, false
	case took > 0:
		s[history.Accepted] = float32(float64(c.accepted-t.last.accepted) / took)
		s[history.Delivered] = float32(float64(c.delivered-t.last.delivered) / took)
		s[history.Errors] = float32(c.errors - t.last.errors)
		s[history.AckTime] = float32(quantile(c.acks, t.last.acks, 0.99))
	}
	if slices.ContainsFunc(st.Conditions, condition.Refuses) {
		state |= history.Refusing
	}
	if failing {
		state |= history.Failing
	}
	if st.DeadLetters.Records > 0 || len(st.RemovedSinks) > 0 || st.Quarantine.Unreadable > 0 {
		state |= history.Queued
	}
	if !t.started {
		state |= history.Started
	}
	s[history.State] = float32(state)
	t.last, t.started = c, true
	return s, true
}

// quantile returns the q-quantile of the observations between two snapshots, as a bucket bound in
// seconds. It returns 0 if there were none.
func quantile(now, before []admin.Bucket, q float64) float64 {
	total := uint64(0)
	counts := make([]uint64, len(now))
	for i, b := range now {
		counts[i] = b.Count
		if i < len(before) {
			counts[i] -= before[i].Count
		}
		total += counts[i]
	}
	seen := uint64(0)
	for i, n := range counts {
		if seen += n; total > 0 && float64(seen) >= q*float64(total) {
			if now[i].Upto == 0 && i > 0 {
				return now[i-1].Upto
			}
			return now[i].Upto
		}
	}
	return 0
}
