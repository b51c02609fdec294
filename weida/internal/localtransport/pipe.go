package localtransport

import (
	"io"
	"sync"

	"github.com/weir-agent/weir/weida/transport"
)

// pipe is one half of an in-process stream: a buffer that one side writes and the other reads.
type pipe struct {
	from     *link // the writing side
	slot     *slot // shared by both halves of the stream
	released bool  // this half has released its reference to slot
	// announce, if not nil, queues the stream for the peer to accept. It is called on the first
	// Write, CloseWrite or Reset.
	announce func()

	sendBase

	// Guarded by mu:
	changed sync.Cond     // signals changes to these fields and sendBase
	buf     ring          // unread data, at most one window
	recvErr error         // *ResetError, *CloseError, or ErrAbandoned after Stop
	drained bool          // Read has returned io.EOF
	read    chan struct{} // closed when there is no more to read
}

func newPipe(from *link, s *slot) *pipe {
	p := &pipe{from: from, slot: s, read: make(chan struct{})}
	p.done = make(chan struct{})
	p.changed.L = &p.mu
	return p
}

// closeLocked closes done and, if the reader is also done, releases the slot. It is idempotent.
func (p *pipe) closeLocked() {
	select {
	case <-p.done:
	default:
		close(p.done)
	}
	if (p.drained || p.recvErr != nil) && !p.released {
		p.slot.release()
		p.released = true
		close(p.read)
		p.uncountLocked(&p.from.unread, p.from.Err())
		p.from.forget(p)
	}
	p.changed.Broadcast()
}

// begin announces the stream. It must not be called with p.mu held.
func (p *pipe) begin() {
	p.mu.Lock()
	first := !p.begun
	p.begun = true
	p.mu.Unlock()
	if first && p.announce != nil {
		p.announce()
	}
}

func (p *pipe) consumed() <-chan struct{} { return p.read }

// sendStream is the writing side of a pipe.
type sendStream struct{ *pipe }

var (
	_ transport.SendStream = sendStream{}
	_ transport.Retiring   = sendStream{}
)

func (s sendStream) Retired() <-chan struct{} { return s.slot.retired() }

func (s sendStream) Write(b []byte) (n int, err error) {
	s.begin()
	s.mu.Lock()
	defer s.mu.Unlock()
	for {
		switch {
		case s.sendErr != nil:
			return n, s.sendErr
		case s.finished:
			return n, transport.ErrFinished
		case n == len(b):
			return n, nil
		}
		if m := s.buf.write(b[n:], s.from.window); m > 0 {
			n += m
			s.changed.Broadcast()
			continue
		}
		s.changed.Wait()
	}
}

func (s sendStream) CloseWrite() error {
	s.begin()
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.finished:
		return nil
	case s.sendErr != nil:
		return s.sendErr
	}
	s.finished = true
	s.countLocked(&s.from.unread)
	if s.receipt != nil {
		s.receipt.Settle(nil) // the buffer counts as the peer's transport
	}
	s.closeLocked()
	return nil
}

func (s sendStream) Reset(code uint64) {
	s.begin()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.sendErr != nil || s.drained {
		return
	}
	s.failLocked(transport.ErrAbandoned, &transport.ResetError{Code: code})
}

// failLocked discards unread data and sets the errors for the writer and the reader.
func (p *pipe) failLocked(writer, reader error) {
	if p.sendErr == nil {
		p.sendErr = writer
	}
	if p.recvErr == nil && !p.drained {
		p.recvErr = reader
	}
	p.buf.release()
	if p.receipt != nil {
		p.receipt.Settle(writer)
	}
	p.closeLocked()
}

// abort fails the stream because the link closed. writer and reader are the errors for each side.
func (p *pipe) abort(writer, reader error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.finished { // fully written, so only the reader gets an error
		writer = nil
	}
	p.failLocked(writer, reader)
}

// receiveStream is the reading side of a pipe.
type receiveStream struct{ *pipe }

var _ transport.ReceiveStream = receiveStream{}

func (r receiveStream) Read(b []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for {
		switch {
		case r.recvErr != nil:
			return 0, r.recvErr
		case r.buf.length > 0 && len(b) > 0:
			n := r.buf.read(b)
			r.changed.Broadcast()
			return n, nil
		case r.buf.length > 0:
			return 0, nil
		case r.finished:
			r.drained = true
			r.buf.release()
			r.closeLocked()
			return 0, io.EOF
		case len(b) == 0:
			return 0, nil
		}
		r.changed.Wait()
	}
}

func (r receiveStream) Stop(code uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.drained || r.recvErr != nil {
		return
	}
	r.failLocked(&transport.StopError{Code: code}, transport.ErrAbandoned)
}
