package ingest

import (
	"sync"

	"github.com/weir-agent/weir/ingest/frame"
	"github.com/weir-agent/weir/wab/record"
)

// reply is the replier goroutine. It replies to runs in order until the window is closed and empty.
func (c *conn) reply() {
	s := replyWriter{c: c}
	var runs []frameRun
	for {
		clear(runs)
		runs = c.win.take(runs)
		if len(runs) == 0 {
			return
		}
		s.settle(runs)
		for i := range runs {
			c.srv.mem.give(runs[i].charge)
		}
		c.win.done(runs)
	}
}

// replyWriter waits for runs and writes their replies. It is not safe for concurrent use.
type replyWriter struct {
	c      *conn
	out    []byte
	hasher record.IDHasher
}

// writeBytes is the amount of buffered replies that triggers a write.
const writeBytes = 32 << 10

// settle waits for each run in order and writes the replies, coalescing them. It flushes when the
// durability changes, so that a Buffered ack does not wait for a later record's sync.
func (s *replyWriter) settle(runs []frameRun) {
	from := 0 // the first run whose replies are not written
	for i := range runs {
		run := &runs[i]
		if i > 0 && (run.tier != runs[i-1].tier || len(s.out) >= writeBytes) {
			s.flush(runs[from:i])
			from = i
		}
		s.respond(run)
	}
	s.flush(runs[from:])
	if cap(s.out) > 2*writeBytes {
		s.out = nil
	}
}

// flush writes the replies of the runs.
func (s *replyWriter) flush(runs []frameRun) {
	now := s.c.srv.clock()
	for i := range runs {
		if !runs[i].notStored { // immediate refusals would distort the latency histogram
			s.c.srv.count.observeLatency(now-runs[i].begun, runs[i].records)
		}
	}
	s.c.write(s.out)
	s.out = s.out[:0]
}

// respond waits for a run and appends its replies to s.out.
func (s *replyWriter) respond(run *frameRun) {
	count := &s.c.srv.count
	defer count.runs.End()
	switch {
	case run.kind == frame.HealthCheck && !run.notStored:
		for range run.frames {
			s.out = frame.AppendHealthCheckResponse(s.out)
		}
		return
	case run.kind == frame.Nack:
		s.nack(run.reason)
		return
	case run.notStored:
		count.failed.Add(uint64(run.records))
		for range run.frames {
			s.nack(frame.InternalError)
		}
		return
	case run.numbered != nil:
		s.respondNumbered(run)
		s.c.srv.numberedRuns.Put(run.numbered)
		run.numbered = nil
		return
	}
	err := run.ticket.Wait()
	failed := 0
	if err != nil {
		for i := range run.records {
			if run.ticket.Err(i) != nil {
				failed++
			}
		}
	}
	count.acked.Add(uint64(run.records - failed))
	count.failed.Add(uint64(failed))
	if run.kind == frame.PushBatch {
		s.out = frame.AppendAckBatch(s.out, run.records, func(i int) bool {
			return err == nil || run.ticket.Err(i) == nil
		})
		return
	}
	for i := range run.records {
		switch {
		case err != nil && run.ticket.Err(i) != nil:
			s.nack(frame.InternalError)
		case run.kind == frame.PushTracked:
			segment, index := run.ticket.Coordinate(i)
			s.out = frame.AppendAckTracked(s.out, record.Coordinate{
				Segment: segment, Index: index, ID: s.hasher.ID(segment, index, run.payloads[i]),
			})
		default:
			s.out = frame.AppendAck(s.out)
		}
	}
}

func (s *replyWriter) nack(r frame.Reason) {
	s.c.srv.count.nacks[r].Add(1)
	s.out = frame.AppendNack(s.out, r)
}

// window bounds a connection's in-flight runs: those appended but not yet replied to. The reader
// adds runs and the replier removes them.
type window struct {
	maxRecords, maxBytes int

	mu      sync.Mutex
	changed sync.Cond // signaled when records falls, queue grows, or closed is set
	queue   []frameRun
	records int // total weight of the in-flight runs
	bytes   int
	closed  bool // no more runs will be added
	started bool
	wg      sync.WaitGroup // the replier
}

func (w *window) init(records, bytes int) {
	w.maxRecords, w.maxBytes = records, bytes
	w.changed.L = &w.mu
}

// idle reports whether all replies have been written.
func (w *window) idle() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.records == 0
}

// waitIdle blocks until all replies have been written.
func (w *window) waitIdle() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for w.records > 0 {
		w.changed.Wait()
	}
}

// waitForSpace blocks while the window is full. It returns the free capacity and whether it
// blocked.
func (w *window) waitForSpace() (records, bytes int, waited bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for w.records > 0 && (w.records >= w.maxRecords || w.bytes >= w.maxBytes) {
		waited = true
		w.changed.Wait()
	}
	return w.maxRecords - w.records, w.maxBytes - w.bytes, waited
}

// put queues runs for the replier, starting it if necessary.
func (w *window) put(c *conn, runs []frameRun) {
	w.mu.Lock()
	w.queue = append(w.queue, runs...)
	for i := range runs {
		w.records += runs[i].weight()
		w.bytes += runs[i].bytes
	}
	if !w.started {
		w.started = true
		w.wg.Go(c.reply)
	}
	w.mu.Unlock()
	w.changed.Broadcast()
}

// take waits for queued runs and returns all of them, or none once the window is closed. It reuses
// spare as the new queue.
func (w *window) take(spare []frameRun) []frameRun {
	w.mu.Lock()
	defer w.mu.Unlock()
	for len(w.queue) == 0 && !w.closed {
		w.changed.Wait()
	}
	runs := w.queue
	w.queue = spare[:0]
	return runs
}

// done releases the capacity of runs whose replies have been written.
func (w *window) done(runs []frameRun) {
	w.mu.Lock()
	for i := range runs {
		w.records -= runs[i].weight()
		w.bytes -= runs[i].bytes
	}
	w.mu.Unlock()
	w.changed.Broadcast()
}

// finish closes the window and waits for the replier to drain it and exit.
func (w *window) finish() {
	w.mu.Lock()
	w.closed = true
	w.mu.Unlock()
	w.changed.Broadcast()
	w.wg.Wait()
}

// reopen makes a finished window usable again.
func (w *window) reopen() { w.closed, w.started = false, false }
