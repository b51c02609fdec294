package send

import (
	"maps"
	"sync"
	"time"
)

const (
	// uploadWindow is the time over which the rate of uploads is measured.
	uploadWindow = 30 * time.Second
	// maxFruitlessUploads is how often a slow upload may end in a failure before its bytes no longer count as
	// progress. One such failure may be the link's, but an endpoint that only ever reads is down.
	maxFruitlessUploads = 3
)

// uploadMeter measures the requests that take seconds to send. Quicker ones never report to it. It is safe for
// concurrent use.
type uploadMeter struct {
	mu      sync.Mutex
	links   map[any]byteCount // the last count of each link
	bytes   int64             // of all links
	history []byteCount       // of bytes: at most one a second, within uploadWindow of the last

	last      time.Time // when a slow upload last made progress
	failedAt  time.Time // when one last ended in a failure
	fruitless int       // such failures since a record was delivered
}

type byteCount struct {
	at    time.Time
	total int64
}

// sent notes the total that a link has carried. Requests that share a link report the same total, so it counts once.
func (m *uploadMeter) sent(link any, total int64, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.links == nil {
		m.links = map[any]byteCount{}
	}
	if before, isKnown := m.links[link]; isKnown && now.Sub(before.at) < uploadWindow {
		total = max(total, before.total) // two reports may pass each other
		m.bytes += total - before.total
	}
	m.links[link] = byteCount{at: now, total: total}

	if n := len(m.history); n > 0 && now.Sub(m.history[n-1].at) < time.Second {
		m.history[n-1].total = m.bytes
		return
	}
	m.history = append(m.history, byteCount{at: now, total: m.bytes})
	for now.Sub(m.history[0].at) > uploadWindow {
		m.history = m.history[1:]
	}
	maps.DeleteFunc(m.links, func(_ any, c byteCount) bool { return now.Sub(c.at) >= uploadWindow })
}

func (m *uploadMeter) uploading(now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.last = now
}

// ended notes the result of any call.
func (m *uploadMeter) ended(v Result) {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case v.Delivered > 0:
		m.fruitless = 0
	case len(v.Failures) > 0 && m.last.After(m.failedAt) && m.last.After(v.Permit.Started):
		m.failedAt = v.Ended
		m.fruitless++
	}
}

// state returns the fields LastUpload and UploadRate of drain.RequestStats.
func (m *uploadMeter) state(now time.Time) (last time.Time, bytesPerSecond float64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.fruitless >= maxFruitlessUploads {
		return time.Time{}, 0
	}
	if now.Sub(m.last) >= uploadWindow || len(m.history) < 2 {
		return m.last, 0
	}
	first, newest := m.history[0], m.history[len(m.history)-1]
	return m.last, float64(newest.total-first.total) / newest.at.Sub(first.at).Seconds()
}
