package ingest

import (
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weir-agent/weir/internal/system/epoll"
)

// poller serves a shard's synchronous producers, such as the workers of a web application, from one
// goroutine. It reads from all ready sockets, appends, waits for one sync and writes all the acks.
// With a goroutine per connection, each record would cost two wakeups.
//
// A connection is attached after pollAfter consecutive synchronous pushes, if the shard has at
// least pollFrom such producers; fewer get their acks sooner without the poller. It is detached,
// and gets its own goroutine back, when it sends anything but one complete durable push at a time,
// closes, or stops reading its replies.
type poller struct {
	srv *Server
	// waiting counts the shard's synchronous producers, attached or not.
	waiting atomic.Int64

	mu     sync.Mutex
	set    *epoll.Set    // nil until the first attach; invalid once closed is set
	conns  map[int]*conn // by descriptor
	closed bool

	// Used only by the worker:
	sockets    sockets
	lastCommit time.Duration // how long the previous batch waited for the log
}

const (
	// pollAfter is the number of consecutive synchronous pushes that makes a producer synchronous.
	pollAfter = 8
	// pollFrom is the number of synchronous producers at which a shard starts using the poller.
	pollFrom = 8
	// maxBatchConns bounds the connections that wait for one sync.
	maxBatchConns = 1024
	// maxEvents is the number of sockets that are read together. It is small, so that their read
	// buffers stay in the CPU's cache.
	maxEvents = 32
)

func newPoller(s *Server) *poller { return &poller{srv: s, conns: map[int]*conn{}} }

// openLocked starts the worker, which runs until close.
func (p *poller) openLocked() (err error) {
	if p.closed {
		return os.ErrClosed
	}
	if p.set != nil {
		return nil
	}
	if p.set, err = epoll.Open(maxEvents); err != nil {
		return err
	}
	p.srv.wg.Go(p.work)
	return nil
}

// attach takes over a connection that has nothing in flight or buffered. If it returns true, the
// calling goroutine must not use the connection again.
func (p *poller) attach(c *conn) bool {
	p.mu.Lock()
	err := p.openLocked()
	p.mu.Unlock()
	if err != nil {
		return false
	}
	fd, err := epoll.Duplicate(c.raw)
	if err != nil {
		return false
	}
	c.win.finish()
	c.win.reopen()
	c.in.release()
	c.in.armed, c.in.consumed, c.in.class = false, false, 0
	own := c.nc
	p.srv.mu.Lock()
	c.nc, c.raw, c.fd = nil, nil, fd
	p.srv.mu.Unlock()
	own.Close() // removes the socket from the runtime's netpoller

	p.mu.Lock()
	defer p.mu.Unlock()
	p.conns[fd] = c
	if p.closed || p.set.Add(fd) != nil {
		p.detachLocked(c)
	}
	return true
}

// ignoreLocked removes c from the epoll set.
func (p *poller) ignoreLocked(c *conn) {
	if !p.closed {
		p.set.Remove(c.fd)
	}
}

// detachLocked returns c to its own goroutine. c must not be waiting for an ack.
func (p *poller) detachLocked(c *conn) {
	delete(p.conns, c.fd)
	p.ignoreLocked(c)
	c.busy, c.detach = false, false
	c.trackSynchronous(false)
	p.srv.wg.Go(c.resume)
}

// close detaches all connections and stops the worker.
func (p *poller) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return
	}
	p.closed = true
	for _, c := range p.conns {
		if !c.busy { // otherwise the worker does it
			p.detachLocked(c)
		}
	}
	if p.set != nil {
		p.set.Interrupt()
	}
}

// work serves one batch of connections per sync, until the poller is closed.
func (p *poller) work() {
	if !p.srv.noRing {
		p.sockets.ring, _ = openRing() // on failure, use plain system calls
	}
	defer p.sockets.close()
	var batch []*conn
	var s replyWriter
	for p.gather(&batch) {
		p.lastCommit = 0
		for part := range slices.Chunk(batch, ringEntries) {
			p.lastCommit += p.respond(part, &s)
		}
		p.mu.Lock()
		for _, c := range batch {
			c.busy = false
			if c.detach || p.closed || p.waiting.Load() < p.srv.pollFrom/2 {
				p.detachLocked(c)
			}
		}
		p.mu.Unlock()
		clear(batch)
		batch = batch[:0]
	}
	p.set.Close()
}

// gather blocks until a socket is readable, then appends pushes until none is, or until the batch
// is large enough. It returns false when the worker should exit.
func (p *poller) gather(batch *[]*conn) bool {
	wait := epoll.Forever
	for {
		ready, err := p.set.Wait(wait)
		if err != nil { // fall back to a goroutine per connection
			p.close()
			return len(*batch) > 0
		}
		before := len(*batch)
		if !p.read(ready, batch) {
			return false
		}
		if len(*batch) == 0 {
			continue
		}
		gathering := p.srv.clock() - (*batch)[0].runs[0].begun
		if len(*batch) == before || p.enough(len(*batch), gathering) {
			return true
		}
		wait = 0
	}
}

// enough reports whether to commit a batch of n connections although more pushes are arriving.
//
// If every producer were in the batch, all of them would be idle during its sync. So the last third
// is left to send meanwhile. That applies only if gathering takes longer than a commit: on a slow
// disk, a second sync costs more than the overlap saves.
func (p *poller) enough(n int, gathering time.Duration) bool {
	return n >= maxBatchConns || 3*int64(n) >= 2*p.waiting.Load() && gathering > p.lastCommit
}

// read appends one push from each ready connection, and adds those connections to batch.
func (p *poller) read(ready []int, batch *[]*conn) bool {
	from := len(*batch)
	p.mu.Lock()
	if p.closed && from == 0 {
		p.mu.Unlock()
		return false
	}
	for _, fd := range ready {
		c := p.conns[fd]
		switch {
		case c == nil:
		case c.busy: // it has started pipelining
			c.detach = true
			p.ignoreLocked(c)
		default:
			c.busy = true
			*batch = append(*batch, c)
		}
	}
	p.mu.Unlock()
	begun := p.srv.clock()
	waiting := (*batch)[:from]
	for _, c := range (*batch)[from:] {
		c.in.take()
		p.sockets.read(c.fd, c.in.slab.b)
	}
	for i, got := range p.sockets.do() {
		c := (*batch)[from+i]
		found := c.parsePolled(got)
		if found == oneFrame {
			c.runs[0].begun = begun
			c.submit(&c.runs[0], false)
			if c.runs[0].payloads == nil { // the log has its own copy, and the ack needs none
				c.in.release()
			}
			waiting = append(waiting, c)
			continue
		}
		p.mu.Lock()
		c.busy = false
		if found == other || c.detach || p.closed {
			p.detachLocked(c)
		}
		p.mu.Unlock()
	}
	*batch = waiting
	return true
}

// Results of parsePolled.
const (
	nothing  = iota
	oneFrame // a durable push, and nothing else
	other
)

// parsePolled parses and classifies the result of a read by the poller.
func (c *conn) parsePolled(got call) int {
	if got.err == unix.EAGAIN {
		c.in.release()
		return nothing
	}
	if got.err != nil || got.n == 0 {
		return other // its own goroutine will see the same error
	}
	c.in.w = got.n
	c.closing = c.gather()
	if !c.closing && c.in.empty() && c.isSingleDurablePush() {
		return oneFrame
	}
	return other
}

// respond waits for the batch's records to be committed and writes the replies. It returns how
// long it waited.
func (p *poller) respond(batch []*conn, s *replyWriter) time.Duration {
	began := p.srv.clock()
	for _, c := range batch {
		s.c = c
		from := len(s.out)
		s.respond(&c.runs[0])
		p.sockets.write(c.fd, s.out[from:])
	}
	now := p.srv.clock()
	for _, c := range batch {
		if run := &c.runs[0]; !run.notStored {
			p.srv.count.observeLatency(now-run.begun, run.records)
		}
		c.resetRuns()
		c.in.release()
	}
	for i, sent := range p.sockets.do() {
		batch[i].wrote(sent)
	}
	if s.out = s.out[:0]; cap(s.out) > 2*writeBytes {
		s.out = nil
	}
	return now - began
}

// wrote handles the result of a write. After a short write, resume sends the rest.
func (c *conn) wrote(sent call) {
	if sent.n == len(sent.b) {
		return
	}
	c.detach = true
	if sent.err != nil && sent.err != unix.EAGAIN {
		c.broken.Store(true)
	}
	c.unsent = append(c.unsent, sent.b[sent.n:]...)
}
