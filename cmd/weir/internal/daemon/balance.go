package daemon

import (
	"slices"
	"sync"
	"time"
)

// The trend of a backlog is taken over the last longestTrend, once there are samples for shortestTrend. It
// spans several minutes, because a quota may let records through in one burst a minute.
const shortestTrend, longestTrend = 3 * time.Second, 5 * time.Minute

// waitingTrend follows the number of records that wait for a sink. It is safe for concurrent use.
type waitingTrend struct {
	mu      sync.Mutex
	samples []waitingSample // oldest first
}

type waitingSample struct {
	at              time.Time
	records         int64
	spilled         int64 // their part that is spilled
	lettersAccepted int64 // since the start

	delivered   int64         // the records of the balance
	requestTime time.Duration // of all requests since the start
}

// costSpan is long enough to cover both the quick and the slow runs of a mixed input.
const costSpan = 2 * time.Minute

// secondsPerRecord returns the time of a request that each delivered record has lately cost, or 0 if it is unknown.
func (t *waitingTrend) secondsPerRecord(latest waitingSample) float64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	i := slices.IndexFunc(t.samples, func(s waitingSample) bool { return latest.at.Sub(s.at) <= costSpan })
	if i < 0 {
		return 0
	}
	delivered := latest.delivered - t.samples[i].delivered
	if delivered <= 0 {
		return 0
	}
	spent := latest.requestTime - t.samples[i].requestTime
	return spent.Seconds() / float64(delivered)
}

// observe adds a sample. It returns the seconds until the backlog is gone if that shrinks, and otherwise 0.
func (t *waitingTrend) observe(latest waitingSample) (clearSeconds float64) {
	records, now := latest.records, latest.at
	t.mu.Lock()
	defer t.mu.Unlock()
	if records == 0 { // the next backlog has its own trend
		t.samples = t.samples[:0]
	}
	t.samples = slices.DeleteFunc(t.samples, func(s waitingSample) bool { return now.Sub(s.at) > longestTrend })
	if n := len(t.samples); n == 0 || now.Sub(t.samples[n-1].at) >= watchInterval/2 {
		t.samples = append(t.samples, latest)
	}
	// From the peak on, so that the outage before a recovery does not count.
	peak := t.samples[0]
	for _, s := range t.samples {
		if s.records >= peak.records {
			peak = s
		}
	}
	took := now.Sub(peak.at)
	if took < shortestTrend || records >= peak.records {
		return 0
	}
	clearSeconds = float64(records) * took.Seconds() / float64(peak.records-records)
	if latest.spilled == 0 {
		return clearSeconds
	}
	// Other keys pass a busy one, and their rate says nothing about its queue.
	accepted := latest.lettersAccepted - peak.lettersAccepted
	if accepted == 0 {
		return 0
	}
	return max(clearSeconds, float64(latest.spilled)*took.Seconds()/float64(accepted))
}
