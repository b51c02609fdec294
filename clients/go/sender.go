package weir

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/weir-agent/weir/ingest/frame"
)

// session is one connection of a Producer. The sender adds batches to pending and writes them; the
// receiver removes them in order as their replies arrive.
type session struct {
	p        *Producer
	conn     *conn
	single   bool
	window   chan struct{} // a token for each batch in flight
	pending  chan *batch
	enqueued int           // batches added to pending
	unsent   int           // 1-based index of the batch that was added but not written, or 0
	dead     chan struct{} // closed when no more replies will be read
	done     chan struct{} // closed when the receiver exits
	out      []byte

	mu       sync.Mutex
	inFlight int // batches awaiting a reply; the read deadline applies to the oldest

	// Owned by the receiver until done is closed.
	progressed bool  // a record was acked
	broken     error // why the receiver exited
	dequeued   int   // batches removed from pending
}

// run is the sender goroutine.
func (p *Producer) run() {
	var s *session
	defer func() {
		if s != nil {
			s.finish(false)
		}
		p.abandon()
	}()
	failures := 0
	for {
		b := p.nextBatch()
		if b == nil {
			return
		}
		if s == nil {
			// Dial errors are not reported: the batch is retried after a backoff.
			s, _ = p.connect()
		}
		if s != nil && s.send(b) {
			continue
		}
		failures++
		taken := false
		if s != nil {
			taken = s.finish(true)
			if s.progressed {
				failures = 0
			}
			s = nil
		}
		if !taken {
			p.requeue(b) // none of it was written
		}
		if failures > 0 && !p.backoff(failures) {
			return
		}
	}
}

// nextBatch waits for a sealed batch. It returns nil when the producer shuts down.
func (p *Producer) nextBatch() *batch {
	for {
		p.mu.Lock()
		var b *batch
		if len(p.queue) > 0 {
			b = p.queue[0]
			p.queue = p.queue[1:]
		}
		p.mu.Unlock()
		if b != nil {
			return b
		}
		select {
		case <-p.wake:
		case <-p.lifetime.Done():
			return nil
		}
	}
}

// abandon reports all unsent records as Unknown.
func (p *Producer) abandon() {
	p.mu.Lock()
	p.closed = true
	p.sealLocked()
	rest := p.queue
	p.queue = nil
	p.mu.Unlock()
	for _, b := range rest {
		p.reportAll(b, Outcome{Unknown, ErrClosed})
	}
}

// backoff sleeps before a retry. It returns false if the producer shuts down meanwhile.
func (p *Producer) backoff(failures int) bool {
	d := p.opts.MaxBackoff
	if shift := failures - 1; shift < 20 {
		d = min(d, p.opts.MinBackoff<<shift)
	}
	timer := time.NewTimer(time.Duration(float64(d) * (1 - p.opts.Jitter()/2)))
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-p.lifetime.Done():
		return false
	}
}

func (p *Producer) connect() (*session, error) {
	ctx, cancel := context.WithTimeout(p.lifetime, p.opts.Timeout)
	defer cancel()
	l, err := dial(ctx, p.opts.Path)
	if err != nil {
		return nil, err
	}
	p.mu.Lock()
	single := p.single || p.opts.BatchRecords == 1
	p.mu.Unlock()
	s := &session{
		p: p, conn: l, single: single,
		window:  make(chan struct{}, p.opts.InFlight),
		pending: make(chan *batch, p.opts.InFlight),
		dead:    make(chan struct{}), done: make(chan struct{}),
	}
	go s.receive()
	return s, nil
}

// send waits for space in the window and writes b. It returns false if nothing was written, in
// which case the session is unusable. After a partial write it returns true, and the receiver
// determines the outcome.
func (s *session) send(b *batch) bool {
	select {
	case s.window <- struct{}{}:
	case <-s.dead:
		return false
	case <-s.p.lifetime.Done():
		return false
	}
	s.pending <- b // never blocks: same capacity as window
	s.enqueued++
	s.unsent = s.enqueued
	if !s.beginRequest() {
		return false
	}
	s.encode(b)
	n, err := s.conn.write(s.out, time.Now().Add(s.p.opts.Timeout))
	if n == 0 && err != nil {
		s.conn.nc.Close()
		return false
	}
	s.unsent = 0
	if err != nil {
		// Close only the write side: if the daemon rejected the header, its Nack is still readable.
		closeWrite(s.conn)
	}
	return true
}

func (s *session) encode(b *batch) {
	s.out = s.out[:0]
	if s.single {
		for i := range b.len() {
			s.out = frame.Append(s.out, frame.Push, s.p.opts.Durability, b.payload(i))
		}
		return
	}
	payloads := make([][]byte, b.len())
	for i := range payloads {
		payloads[i] = b.payload(i)
	}
	s.out = frame.AppendPushBatch(s.out, s.p.opts.Durability, payloads...)
}

// closeWrite half-closes the connection, or closes it if that is not possible.
func closeWrite(l *conn) {
	if half, ok := l.nc.(interface{ CloseWrite() error }); ok && half.CloseWrite() == nil {
		return
	}
	l.nc.Close()
}

// beginRequest counts a batch as in flight. It returns false if the session is dead.
func (s *session) beginRequest() bool {
	select {
	case <-s.dead:
		return false
	default:
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.inFlight++
	if s.inFlight == 1 {
		return s.conn.nc.SetReadDeadline(time.Now().Add(s.p.opts.Timeout)) == nil
	}
	return true
}

// endRequest counts a reply and resets the read deadline for the next batch.
func (s *session) endRequest() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.inFlight--
	deadline := time.Time{}
	if s.inFlight > 0 {
		deadline = time.Now().Add(s.p.opts.Timeout)
	}
	if err := s.conn.nc.SetReadDeadline(deadline); err != nil {
		return fmt.Errorf("weir: read the reply: %w", err)
	}
	return nil
}

// finish closes the session and waits until every written batch has an outcome. It does not wait
// for replies if the producer is shutting down or a write failed. It reports whether the receiver
// has already handled the unwritten batch.
func (s *session) finish(failed bool) (taken bool) {
	close(s.pending)
	if !failed {
		closeWrite(s.conn) // the daemon sends its remaining replies and closes
	}
	<-s.done
	taken = s.unsent != 0 && s.dequeued >= s.unsent
	for b := range s.pending { // batches without a reply
		s.dequeued++
		if s.dequeued != s.unsent {
			s.p.reportAll(b, Outcome{Unknown, s.broken})
		}
	}
	return taken
}

// receive reads replies in order until the connection closes or fails. It blocks on the socket, not
// on pending, so that it notices when an idle connection closes.
func (s *session) receive() {
	defer close(s.done)
	defer s.conn.nc.Close()
	defer close(s.dead)
	// Shutdown closes the connection, which also interrupts a blocked write.
	unhook := context.AfterFunc(s.p.lifetime, func() { s.conn.nc.Close() })
	defer unhook()
	for s.broken == nil {
		if _, err := s.conn.in.Peek(1); err != nil {
			s.broken = fmt.Errorf("weir: read the reply: %w", err)
			return
		}
		var b *batch
		select {
		case b = <-s.pending:
		default:
		}
		if b == nil {
			s.broken = fmt.Errorf("%w: no request is in flight", errReply)
			return
		}
		s.dequeued++
		if s.single {
			s.broken = s.settleSingle(b)
		} else {
			s.broken = s.settleBatch(b)
		}
		if err := s.endRequest(); s.broken == nil {
			s.broken = err
		}
		if s.broken == nil {
			<-s.window
		}
	}
}

// settleBatch reads the reply to b and reports the outcomes. An error ends the session.
func (s *session) settleBatch(b *batch) (broken error) {
	reply, err := s.conn.read(frame.PushBatch)
	var bits frame.Bitmap
	if err == nil {
		bits, err = frame.ParseAckBatch(reply, b.len())
	}
	if err == nil {
		for i, report := range b.report {
			if bits.Get(i) {
				s.progressed = true
				report(Outcome{State: Acked})
			} else {
				report(Outcome{Unknown, ErrNotDurable})
			}
		}
		s.p.settled(b)
		return nil
	}
	var nack *NackError
	if errors.As(err, &nack) {
		switch {
		case nack.Reason.Transient():
			s.p.reportAll(b, Outcome{Unknown, err})
			return nil
		case nack.Reason == frame.UnknownMessage:
			// The daemon does not support batches. Nothing was stored.
			s.p.disableBatching()
			s.p.requeue(b)
			return err
		case nack.Reason == frame.PayloadTooLarge && b.len() > 1:
			// The daemon's limits are lower than ours. Nothing was stored.
			s.p.setBatchLimit(b.len() / 2)
			s.p.requeue(b.part(0, b.len()/2), b.part(b.len()/2, b.len()))
			return err
		case nack.Reason == frame.PayloadTooLarge:
			s.p.setBatchLimit(s.p.opts.BatchRecords) // the record was too large, not the batch
		}
	}
	s.p.reportAll(b, Outcome{StateOf(err), err})
	return err
}

// settleSingle settles a batch whose records were sent as single pushes.
func (s *session) settleSingle(b *batch) (broken error) {
	for i, report := range b.report {
		if broken != nil {
			report(Outcome{Unknown, broken})
			continue
		}
		_, err := s.conn.read(frame.Push)
		if err == nil {
			s.progressed = true
		}
		report(Outcome{StateOf(err), err})
		var nack *NackError
		if err != nil && !(errors.As(err, &nack) && nack.Reason.Transient()) {
			broken = fmt.Errorf("weir: record %d of the batch caused a disconnect: %w", i, err)
		}
	}
	s.p.settled(b)
	return broken
}

// setBatchLimit sets the maximum number of records in future batches.
func (p *Producer) setBatchLimit(batchLimit int) {
	p.mu.Lock()
	p.batchLimit = batchLimit
	p.mu.Unlock()
}

func (p *Producer) disableBatching() {
	p.mu.Lock()
	p.single = true
	p.mu.Unlock()
}
