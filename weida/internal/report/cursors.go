// Package report is a part of package weida, which programs use instead.
//
// It carries progress reports from a transfer's receiver back to its sender
// (docs/weida/protocol.md, "Reports"). The sender requests a report and reads it from Cursors; the
// receiver writes it with a Reporter.
package report

import (
	"context"
	"errors"
	"io"
	"maps"
	"slices"
	"sync"

	"github.com/weir-agent/weir/weida/internal/message"
	"github.com/weir-agent/weir/weida/transport"
	"github.com/weir-agent/weir/weida/wire"
)

// Orders tracks the reports requested on a link whose streams have not arrived yet. The zero value
// is ready to use.
type Orders struct {
	mu    sync.Mutex
	last  uint64
	byID  map[uint64]*Cursors
	ended bool
}

// Add allocates an id for a report.
func (t *Orders) Add(o message.ReportOrder) *Cursors {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.last++
	c := &Cursors{
		table: t, id: t.last, levels: slices.Clone(o.Levels),
		offsets: make(map[message.Level]uint64, len(o.Levels)), changed: make(chan struct{}, 1),
		done: make(chan struct{}),
	}
	if t.ended {
		close(c.done)
		return c
	}
	if t.byID == nil {
		t.byID = make(map[uint64]*Cursors)
	}
	t.byID[c.id] = c
	return c
}

// Count returns the number of awaited reports.
func (t *Orders) Count() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.byID)
}

// claim removes and returns the report with the given id, so that only one stream can deliver it.
func (t *Orders) claim(id uint64) *Cursors {
	t.mu.Lock()
	defer t.mu.Unlock()
	c := t.byID[id]
	delete(t.byID, id)
	return c
}

// End ends all reports whose streams have not arrived. The others end with their streams.
func (t *Orders) End() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.ended = true
	for _, c := range t.byID {
		close(c.done)
	}
	t.byID = nil
}

// Cursors tracks the progress reported by a transfer's receiver: for each level, the length of the
// payload prefix that has reached it. A level the receiver does not report is simply absent. It is
// safe for concurrent use.
type Cursors struct {
	table   *Orders
	id      uint64
	levels  []message.Level
	changed chan struct{} // signaled while there is an unseen update
	done    chan struct{} // closed when the report ends

	mu       sync.Mutex
	offsets  map[message.Level]uint64
	finished bool
	rejected bool
}

// levelRejected marks a rejection (docs/weida/protocol.md, "Settlement"). No sender requests this level, so
// one that does not know it ignores the record.
const levelRejected message.Level = 0x77656905

// ErrReportEnded is returned by Changed once the receiver has ended the report or the link has
// closed.
var ErrReportEnded = errors.New("report ended")

// ID identifies the report on its link.
func (c *Cursors) ID() uint64 { return c.id }

// Snapshot returns a copy of the offsets reported so far.
func (c *Cursors) Snapshot() map[message.Level]uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.offsets)
}

// Offset returns the offset for a level and whether one has been reported.
func (c *Cursors) Offset(l message.Level) (uint64, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	o, ok := c.offsets[l]
	return o, ok
}

// Finished reports whether the receiver has ended the report itself, and not by losing its link.
func (c *Cursors) Finished() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.finished
}

// Rejected reports whether the receiver has called Reporter.Reject.
func (c *Cursors) Rejected() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.rejected
}

// Changed waits until an offset has changed since the last call. It returns ErrReportEnded if there
// will be no more updates, or ctx's error. If the peer never reports, Changed blocks until the link
// closes, so ctx should have a deadline.
func (c *Cursors) Changed(ctx context.Context) error {
	select {
	case <-c.changed:
		return nil
	default:
	}
	select {
	case <-c.changed:
		return nil
	case <-c.done:
		select {
		case <-c.changed: // deliver the final update first
			return nil
		default:
			return ErrReportEnded
		}
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Wait waits until level l reaches offset. Errors are as for Changed.
func (c *Cursors) Wait(ctx context.Context, l message.Level, offset uint64) error {
	for {
		if o, ok := c.Offset(l); ok && o >= offset {
			return nil
		}
		if err := c.Changed(ctx); err != nil {
			return err
		}
	}
}

// Close abandons the report. If its stream arrives later, it is refused. Close always returns nil.
func (c *Cursors) Close() error {
	if c.table.claim(c.id) != nil {
		close(c.done)
	}
	return nil
}

// apply applies a record, ignoring unrequested levels and offsets that move backwards.
func (c *Cursors) apply(r wire.Record) {
	if r.Level == levelRejected {
		c.mu.Lock()
		c.rejected = true
		c.mu.Unlock()
	}
	if !slices.Contains(c.levels, r.Level) {
		return
	}
	c.mu.Lock()
	known, ok := c.offsets[r.Level]
	updated := !ok || r.Offset > known
	if updated {
		c.offsets[r.Level] = r.Offset
	}
	c.mu.Unlock()
	if updated {
		select {
		case c.changed <- struct{}{}:
		default:
		}
	}
}

// Read consumes a report stream whose header has been read. If the report is unknown or abandoned,
// it stops the stream and leaves the link open.
func (t *Orders) Read(s transport.ReceiveStream, header []byte) error { return t.Arrive(s, header)() }

// Arrive is the first half of Read, and does not block. From then on, End leaves the report to its stream.
// The caller must call read, which is the second half.
func (t *Orders) Arrive(s transport.ReceiveStream, header []byte) (read func() error) {
	id, err := wire.ParseCursor(header)
	if err != nil {
		return func() error { return err }
	}
	cursors := t.claim(id)
	return func() error { return readReport(s, cursors) }
}

func readReport(s transport.ReceiveStream, cursors *Cursors) error {
	if cursors == nil {
		s.Stop(transport.CodeCanceled)
		return nil
	}
	defer close(cursors.done)
	var buf [8 * wire.MaxRecordBytes]byte
	n := 0
	for {
		m, err := s.Read(buf[n:])
		n += m
		used := 0
		for {
			r, size, perr := wire.ParseRecord(buf[used:n])
			if errors.Is(perr, wire.ErrIncomplete) {
				break
			}
			if perr != nil {
				return perr
			}
			cursors.apply(r)
			used += size
		}
		n = copy(buf[:], buf[used:n])
		switch {
		case errors.Is(err, io.EOF) && n == 0:
			cursors.mu.Lock()
			cursors.finished = true
			cursors.mu.Unlock()
			return nil
		case errors.Is(err, io.EOF):
			return wire.ErrIncomplete // unlike a reset, a truncated record is a violation
		case err != nil:
			return err
		}
	}
}
