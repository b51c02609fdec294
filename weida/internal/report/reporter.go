package report

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-agent/weir/internal/base/event"
	"github.com/weir-agent/weir/weida/internal/message"
	"github.com/weir-agent/weir/weida/transport"
	"github.com/weir-agent/weir/weida/wire"
)

// Reporter reports a transfer's progress to its sender, for the levels the sender requested.
// Reports are asynchronous and unacknowledged. The caller must call Finish. It is safe for
// concurrent use.
type Reporter struct {
	link  *Link
	id    uint64
	order message.ReportOrder
	wake  chan struct{} // signaled when the writer goroutine has work

	mu       sync.Mutex
	offsets  map[message.Level]uint64
	started  bool
	finished bool
	rejected bool
	ended    bool // the writer has stopped
}

// Levels returns the requested levels.
func (r *Reporter) Levels() []message.Level { return slices.Clone(r.order.Levels) }

// FinalOnly reports whether the sender wants only the final offset of each level. If so, nothing is
// sent until Finish.
func (r *Reporter) FinalOnly() bool { return r.order.FinalOnly }

// Report records that the first offset bytes of the payload have reached level l. It ignores
// unrequested levels and offsets that move backwards. LevelProcessed implies LevelAccepted. It does
// not block.
func (r *Reporter) Report(l message.Level, offset uint64) {
	if l == message.LevelProcessed {
		r.Report(message.LevelAccepted, offset)
	}
	if !slices.Contains(r.order.Levels, l) {
		return
	}
	r.mu.Lock()
	known, ok := r.offsets[l]
	updated := !r.finished && (!ok || offset > known)
	if updated {
		r.offsets[l] = offset
	}
	r.mu.Unlock()
	if updated && !r.order.FinalOnly {
		r.signal()
	}
}

// Finish sends any pending updates and ends the report, without blocking. The sender sees the end
// even if nothing was reported; a queue takes that to mean that the message was not processed and
// may go to another consumer.
func (r *Reporter) Finish() {
	r.mu.Lock()
	updated := !r.finished
	r.finished = true
	if updated {
		r.link.finished.Add(1)
	}
	if updated && !r.ended {
		r.link.finishing.Add(1)
	}
	r.mu.Unlock()
	if updated {
		r.signal()
	}
}

// Reject is like Finish, but asks a queue to move the message to its dead-letter queue without further
// attempts. A queue that has none requeues the message. Reject has no effect after Finish.
func (r *Reporter) Reject() {
	r.mu.Lock()
	if !r.finished {
		r.rejected = true
	}
	r.mu.Unlock()
	r.Finish()
}

// signal wakes the writer goroutine, starting it on first use. No stream is opened before then.
func (r *Reporter) signal() {
	select {
	case r.wake <- struct{}{}:
	default:
	}
	r.mu.Lock()
	start := !r.started
	r.started = true
	r.mu.Unlock()
	if start && r.link.acquire(r) {
		r.link.spawn(r)
	}
}

// maxWaitingReports limits the reports waiting for a writer on one link. Further reports are
// dropped.
const maxWaitingReports = 1 << 16

// Link writes the reports of one link, using a goroutine for each of up to Options.MaxActive
// reports. The rest wait in FIFO order without a goroutine. A peer that requests reports but never
// accepts their streams therefore ties up no more goroutines than its own stream limit allows.
type Link struct {
	opts Options
	// maxHeaderBytes is the peer's header size limit.
	maxHeaderBytes uint64
	finishing      event.Pending // finished reports that are not fully written
	finished       atomic.Uint64

	mu      sync.Mutex
	active  int
	waiting []*Reporter
}

// Options configures a Link.
type Options struct {
	Link    transport.Link
	Parking *transport.Parking // collects the receipts of report streams
	// Spawn starts a goroutine, unless the runtime has shut down.
	Spawn func(f func()) bool
	// MaxActive is the maximum number of reports written concurrently.
	MaxActive int
	// The next record is sent once a level has advanced by Bytes or Interval has elapsed, whichever
	// comes first.
	Bytes    uint64
	Interval time.Duration
}

// NewLink returns a report writer for a link.
func NewLink(o Options) *Link { return &Link{opts: o} }

// SetMaxHeaderBytes sets the peer's header size limit. Call it before creating a Reporter.
func (l *Link) SetMaxHeaderBytes(maxHeaderBytes uint64) { l.maxHeaderBytes = maxHeaderBytes }

// Wait waits until all finished reports have been written or ctx is done.
func (l *Link) Wait(ctx context.Context) { l.finishing.Wait(ctx) }

// Finished returns the number of reports that the application has finished.
func (l *Link) Finished() uint64 { return l.finished.Load() }

// Reporter returns a reporter for the given report order.
func (l *Link) Reporter(id uint64, order message.ReportOrder) *Reporter {
	return &Reporter{
		link: l, id: id, order: order, wake: make(chan struct{}, 1), offsets: make(map[message.Level]uint64),
	}
}

// acquire reports whether r got a writer slot. If not, r is queued, or dropped if the queue is
// full.
func (l *Link) acquire(r *Reporter) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.active < l.opts.MaxActive {
		l.active++
		return true
	}
	if len(l.waiting) < maxWaitingReports {
		l.waiting = append(l.waiting, r)
		return false
	}
	r.end()
	return false
}

// Count returns the number of active and waiting reports.
func (l *Link) Count() (active, waiting int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.active, len(l.waiting)
}

// release passes a writer slot to the next waiting report and returns it, or frees the slot and
// returns nil.
func (l *Link) release() *Reporter {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.waiting) == 0 {
		l.active--
		return nil
	}
	next := l.waiting[0]
	l.waiting[0] = nil
	l.waiting = l.waiting[1:]
	return next
}

// spawn starts a goroutine that writes r and then reuses its slot for waiting reports.
func (l *Link) spawn(r *Reporter) {
	if l.opts.Spawn(func() {
		for next := r; next != nil; next = l.release() {
			next.run()
		}
	}) {
		return
	}
	for next := r; next != nil; next = l.release() { // the runtime is closed
		next.end()
	}
}

// run writes the report until it is finished or the link closes. Reports are best effort, so errors
// are ignored.
func (r *Reporter) run() {
	defer r.end()
	opts := &r.link.opts
	s, err := opts.Link.OpenUni(context.Background())
	if err != nil {
		return
	}
	receipt, err := s.Receipt()
	if err == nil {
		defer opts.Parking.Park(receipt) // a drain waits for the whole report to arrive
	}
	frame, err := wire.AppendCursor(nil, r.id, r.link.maxHeaderBytes)
	if err != nil {
		s.Reset(transport.CodeInternal)
		return
	}
	sent := make(map[message.Level]uint64, len(r.order.Levels))
	pace := time.NewTimer(0) // send the first update immediately
	defer pace.Stop()
	for paced := true; ; {
		select {
		case <-r.wake:
		case <-pace.C:
			paced = false
		case <-opts.Link.Done():
			return
		}
		records, finished, far := r.unsent(sent, opts.Bytes)
		if !finished && (records == nil || paced && !far) {
			continue
		}
		if frame, err = r.write(s, frame, records, sent); err != nil {
			return
		}
		if finished {
			_ = s.CloseWrite() // best effort
			return
		}
		paced = true
		pace.Reset(opts.Interval)
	}
}

// end records that the writer has stopped.
func (r *Reporter) end() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ended = true
	if r.finished {
		r.link.finishing.Add(-1)
	}
}

// unsent returns the pending records in level order, whether the report is finished, and whether
// any level has advanced by at least step bytes.
func (r *Reporter) unsent(sent map[message.Level]uint64, step uint64) (records []wire.Record, finished, far bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, l := range r.order.Levels {
		offset, ok := r.offsets[l]
		before, was := sent[l]
		if !ok || was && before == offset {
			continue
		}
		records = append(records, wire.Record{Level: l, Offset: offset})
		far = far || offset-before >= step
	}
	if r.rejected {
		records = append(records, wire.Record{Level: levelRejected})
	}
	return records, r.finished, far
}

// write appends records to frame, which holds the header on the first call, and writes the result.
func (r *Reporter) write(s transport.SendStream, frame []byte, records []wire.Record,
	sent map[message.Level]uint64,
) (rest []byte, err error) {
	for _, rec := range records {
		sent[rec.Level] = rec.Offset
		// Skip a level or offset that cannot be encoded.
		if b, err := wire.AppendRecord(frame, rec); err == nil {
			frame = b
		}
	}
	_, err = s.Write(frame)
	return frame[:0], err
}
