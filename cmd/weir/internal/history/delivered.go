package history

import (
	"io/fs"
	"slices"
	"time"

	"github.com/weir-agent/weir/wab/vfs"
)

// Cause says why records may have been waiting at some time.
type Cause int

const (
	// NoSamples means that the history does not reach back to that time.
	NoSamples Cause = iota
	// BetweenSamples means that the samples around that time show no delay.
	BetweenSamples
	// InQueue means that a dead-letter queue or the quarantine held records, which may have been delivered since.
	InQueue
	// InBacklog means that a sample shows records that had waited for at least a Step.
	InBacklog
)

type readOnly struct{ vfs.FS }

func (r readOnly) Open(name string) (vfs.File, error) { return r.OpenRead(name) }

func (readOnly) Create(string) (vfs.File, error) { return nil, fs.ErrNotExist }

// Read returns a snapshot of the history in dir, and changes nothing. It is empty if the file cannot be read.
func Read(dir vfs.FS) *History {
	h, _ := Open(readOnly{dir})
	_ = h.Close() // read-only
	return h
}

// DeliveredBefore returns a time such that every record stored before it had been delivered or given up at t. It is
// zero if the samples prove no such time. cause says what is known of the records from then until t.
func (h *History) DeliveredBefore(t time.Time) (safe time.Time, cause Cause) {
	points := h.all()
	// A sample was taken within the Step after its time, so the first n are certain to precede t.
	n, _ := slices.BinarySearchFunc(points, t, func(p Point, t time.Time) int { return p.At.Add(Step).Compare(t) })
	if n > 0 {
		cause = BetweenSamples
	}
	for _, p := range points[max(n-1, 0):min(n+2, len(points))] {
		wasBehind := p.Sample[Backlog] > 0 && p.age() >= Step && p.At.Add(Step-p.age()).Before(t)
		if wasBehind {
			cause = InBacklog
		}
	}
	// The age ignores queued records. Each was still in the backlog when the queues were last empty, if it existed.
	for _, p := range slices.Backward(points[:n]) {
		if int(p.Sample[State])&Queued == 0 {
			return p.At.Add(-p.age()).Truncate(time.Second), cause
		}
		cause = max(cause, InQueue)
	}
	return time.Time{}, cause
}

// age returns the Age value, rounded up to cover the precision of a float32.
func (p Point) age() time.Duration {
	if p.Sample[Backlog] == 0 {
		return 0
	}
	return time.Duration(p.Sample[Age])*time.Second + 2*time.Second
}

// all returns every sample, oldest first. Some may be older than Span.
func (h *History) all() (points []Point) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for i, at := range h.at {
		if at != 0 {
			points = append(points, Point{time.Unix(int64(at)*int64(Step/time.Second), 0), h.ring[i]})
		}
	}
	slices.SortFunc(points, func(a, b Point) int { return a.At.Compare(b.At) })
	return points
}
