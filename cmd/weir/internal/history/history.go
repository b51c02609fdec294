// Package history records a daemon's activity over the last 24 hours: one sample every 10 seconds,
// in memory and in a fixed-size file.
//
// The file is a ring. A sample's time determines its slot, so the stored time is enough to detect a
// slot that is unwritten or left over from an earlier day. The file is never synced, because losing
// the last samples in a power cut is harmless. Samples that repeat their predecessor are written together,
// so that an idle daemon does not wear out flash storage.
//
//	offset  size  field
//	0       4     checksum of the rest
//	4       4     time / Step
//	8       4n    one float32 per value, in the order of Values
//
// The ring's 8,640 slots are followed by "weir-history" and the format version in 4 bytes. Every
// version keeps them at that offset. A file without them has version 1.
package history

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"math"
	"sync"
	"time"

	"github.com/weir-agent/weir/wab/vfs"
)

const (
	// Step is the time between two samples.
	Step = 10 * time.Second
	// Span is how far the samples go back.
	Span = 24 * time.Hour

	slots     = int64(Span / Step)
	fileName  = "history"
	slotBytes = 8 + 4*int(values)
	ringBytes = int(slots) * slotBytes

	// maxUnwritten is how many repeated samples are kept in memory only.
	maxUnwritten = int(10 * time.Minute / Step)

	magic   = "weir-history"
	version = 1
)

// The values of a sample.
const (
	Accepted = iota // records per second
	Delivered
	Backlog // records
	Age     // of the oldest record, in seconds
	AckTime // 99th percentile, in seconds
	Errors  // failed delivery attempts
	Used    // log size in bytes
	State   // see the flags
	values
)

// Flags in the State value.
const (
	Started  = 1 // the first sample after startup
	Refusing = 2 // records were refused
	Failing  = 4 // deliveries failed
	Queued   = 8 // a dead-letter queue or the quarantine held records; only for DeliveredBefore
)

// Values holds the names of a sample's values, as used in the API.
var Values = [values]string{"accepted", "delivered", "backlog", "age", "ack_time", "errors", "used", "state"}

// Sample is the activity during one step.
type Sample [values]float32

// History holds the samples. It is safe for concurrent use.
type History struct {
	writing sync.Mutex // held during I/O, so no reader takes it
	file    vfs.File   // nil if it could not be opened
	// versioned is set once the file has its version.
	versioned bool
	latest    Sample
	unwritten []int64 // slots that the file lacks

	mu   sync.Mutex // a change takes both locks
	ring []Sample
	at   []uint32 // time / Step for each slot; 0 if empty
	// lastFailing is time / Step of the newest sample with Failing. Each status asks for it.
	lastFailing uint32
}

// Open loads or creates the history file in dir. Even on error it returns a usable History, which
// keeps its samples in memory.
func Open(dir vfs.FS) (*History, error) {
	h := &History{ring: make([]Sample, slots), at: make([]uint32, slots)}
	file, err := dir.Open(fileName)
	if errors.Is(err, fs.ErrNotExist) {
		file, err = dir.Create(fileName)
	}
	if err != nil {
		return h, err
	}
	h.file = file
	b := make([]byte, ringBytes+len(magic)+4)
	n, err := file.ReadAt(b, 0)
	if err != nil && !errors.Is(err, io.EOF) {
		return h, err
	}
	if trailer, ok := bytes.CutPrefix(b[ringBytes:], []byte(magic)); ok {
		if v := binary.LittleEndian.Uint32(trailer); v > version {
			return h, errors.Join(fmt.Errorf("the file %s has format version %d, and this weir reads up to %d: "+
				"upgrade weir, or remove the file", fileName, v, version), h.Close())
		}
		h.versioned = true
	}
	isOurs := h.versioned || bytes.Count(b, []byte{0}) == len(b)
	for i := range slots {
		slot := b[int(i)*slotBytes : min(n, int(i+1)*slotBytes)]
		if len(slot) < slotBytes {
			break
		}
		if at := binary.LittleEndian.Uint32(slot[4:]); binary.LittleEndian.Uint32(slot) == crc32.ChecksumIEEE(slot[4:]) &&
			int64(at)%slots == i {
			var s Sample
			for v := range s {
				s[v] = math.Float32frombits(binary.LittleEndian.Uint32(slot[8+4*v:]))
			}
			h.put(at, s)
			isOurs = true
		}
	}
	if !isOurs { // the data directory may be shared, and the name is a common one
		return h, errors.Join(fmt.Errorf("the file %s is damaged or belongs to another program, so it is left alone: "+
			"move it out of the data directory", fileName), h.Close())
	}
	return h, nil
}

func (h *History) put(at uint32, s Sample) {
	i := int64(at) % slots
	h.ring[i], h.at[i] = s, at
	if int(s[State])&Failing != 0 {
		h.lastFailing = max(h.lastFailing, at)
	}
}

// Add stores the sample for the step that ended at now.
func (h *History) Add(now time.Time, s Sample) error {
	at := uint32(now.Unix() / int64(Step/time.Second))
	i := int64(at) % slots
	h.writing.Lock()
	defer h.writing.Unlock()
	h.mu.Lock()
	h.put(at, s)
	h.mu.Unlock()
	h.unwritten = append(h.unwritten, i)
	repeats := s == h.latest && int(s[State])&^Queued == 0 // an outage must be known after a crash
	h.latest = s
	if repeats && len(h.unwritten) < maxUnwritten {
		return nil
	}
	return h.flushLocked()
}

// flushLocked writes the unwritten samples. After an error, they exist in memory only.
func (h *History) flushLocked() error {
	unwritten := h.unwritten
	h.unwritten = nil
	if h.file == nil || len(unwritten) == 0 {
		return nil
	}
	if !h.versioned {
		if _, err := h.file.WriteAt(binary.LittleEndian.AppendUint32([]byte(magic), version), int64(ringBytes)); err != nil {
			return err
		}
		h.versioned = true
	}
	for _, i := range unwritten {
		if _, err := h.file.WriteAt(encodeSlot(h.at[i], h.ring[i]), i*int64(slotBytes)); err != nil {
			return err
		}
	}
	return nil
}

func encodeSlot(at uint32, s Sample) []byte {
	slot := binary.LittleEndian.AppendUint32(make([]byte, 4, slotBytes), at)
	for _, v := range s {
		slot = binary.LittleEndian.AppendUint32(slot, math.Float32bits(v))
	}
	binary.LittleEndian.PutUint32(slot, crc32.ChecksumIEEE(slot[4:]))
	return slot
}

// Point is a sample and the end time of its step.
type Point struct {
	At time.Time
	Sample
}

// Since returns the samples after a time, oldest first.
func (h *History) Since(from, now time.Time) []Point {
	first := max(from.Unix()/int64(Step/time.Second)+1, now.Unix()/int64(Step/time.Second)-slots+1, 0)
	var out []Point
	h.mu.Lock()
	defer h.mu.Unlock()
	for at := first; at <= now.Unix()/int64(Step/time.Second); at++ {
		if i := at % slots; int64(h.at[i]) == at {
			s := h.ring[i]
			s[State] = float32(int(s[State]) &^ Queued)
			out = append(out, Point{time.Unix(at*int64(Step/time.Second), 0), s})
		}
	}
	return out
}

// LastOutage returns the most recent period of failing deliveries. The period can span a restart
// and short gaps in the samples. Both times are zero if nothing failed within Span.
func (h *History) LastOutage(now time.Time) (from, to time.Time) {
	const maxGap = 30 // samples that may be missing
	h.mu.Lock()
	defer h.mu.Unlock()
	last := now
	newest := now.Unix() / int64(Step/time.Second)
	for at := min(newest, int64(h.lastFailing)); at > max(newest-slots, 0); at-- {
		if int64(h.at[at%slots]) != at {
			continue
		}
		p := Point{time.Unix(at*int64(Step/time.Second), 0), h.ring[at%slots]}
		// After a start, nothing fails until the first request has timed out.
		stalled := p.Sample[Backlog] > 0 && p.Sample[Delivered] == 0
		undecided := stalled || int(p.Sample[State])&Started != 0
		switch {
		case int(p.Sample[State])&Failing != 0:
			if to.IsZero() {
				to = p.At
			} else if last.Sub(p.At) > maxGap*Step {
				return from, to
			}
			from = p.At.Add(-Step)
		case !to.IsZero() && !undecided:
			return from, to
		}
		last = p.At
	}
	return from, to
}

// Close closes the file.
func (h *History) Close() error {
	h.writing.Lock()
	defer h.writing.Unlock()
	if h.file == nil {
		return nil
	}
	_ = h.flushLocked() // a gap in the charts must not fail the shutdown
	err := h.file.Close()
	h.file = nil
	return err
}
