package ingest

import (
	"errors"
	"io"
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weir-agent/weir/ingest/frame"
	"github.com/weir-agent/weir/internal/system/epoll"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// conn is a producer's connection. Its reader goroutine parses the buffered frames into runs and
// appends them to the log. Then:
//
//   - If nothing else is buffered or in flight, the reader waits for the commit and replies itself,
//     which saves a goroutine switch.
//   - Otherwise it passes the runs to a second goroutine, the replier, and reads ahead as far as
//     the window allows.
//
// A producer is synchronous if it waits for each ack before sending again. When a shard has many of
// them, their connections move to the poller.
type conn struct {
	srv *Server
	nc  *net.UnixConn   // nil while polled; other goroutines must hold srv.mu to use it
	raw syscall.RawConn // nc's raw connection
	app Appender
	// owner is the peer's user or certificate, to which the names of its producers belong.
	owner Owner
	in    readBuffer
	win   window
	// broken is set when a write fails or times out. No more replies are written.
	broken atomic.Bool
	polled

	// Used only by the reader:
	producer producer
	runs     []frameRun
	payloads [][]byte // the runs' payloads; they alias the read buffer
	// inline writes the replies that the reader sends itself.
	inline replyWriter
}

func newConn(s *Server, nc *net.UnixConn, raw syscall.RawConn) *conn {
	c := &conn{srv: s, nc: nc, raw: raw}
	c.in.init(c)
	c.win.init(s.cfg.PipelineRecords, s.cfg.PipelineBytes)
	c.inline.c = c
	return c
}

// polled is the state that a connection shares with the poller.
type polled struct {
	poller     *poller // the shard's poller
	syncStreak int     // consecutive synchronous pushes
	fd         int     // valid while the poller owns the connection
	// Guarded by the poller's mutex:
	busy   bool // waiting for its ack
	detach bool // detach after that ack

	unsent  []byte // remainder of a short write
	closing bool   // the gathered runs end with a fatal Nack
}

// resume serves a connection that the poller has detached.
func (c *conn) resume() {
	c.srv.mu.Lock() // so that abort does not use the descriptor once it is closed
	got, err := epoll.Restore(c.fd)
	if err == nil {
		c.nc = got.(*net.UnixConn) // the descriptor came from a UnixConn
		c.raw, err = c.nc.SyscallConn()
	}
	c.fd = -1
	c.srv.mu.Unlock()
	if err != nil { // out of descriptors; no append is pending
		c.in.release()
		c.srv.leave(c)
		return
	}
	if c.srv.stopping.Load() {
		c.wake()
	}
	c.write(c.unsent)
	c.unsent = nil
	c.run()
}

// run serves the connection until it closes or moves to the poller.
func (c *conn) run() {
	linger, taken := c.serve()
	if taken {
		return
	}
	c.trackSynchronous(false)
	c.win.finish()
	c.in.release()
	if linger && !c.broken.Load() {
		c.linger()
	}
	c.srv.leave(c)
	c.nc.Close()
}

// serve reads frames and replies to them. linger is true after a fatal Nack, which the peer may not
// have read yet. taken is true if the connection moved to the poller.
func (c *conn) serve() (linger, taken bool) {
	for {
		closing := c.closing || c.gather()
		if len(c.runs) > 0 {
			c.dispatch(closing)
		}
		if closing {
			return true, false
		}
		if c.in.again {
			continue
		}
		if c.syncStreak >= c.srv.pollAfter && c.poller.waiting.Load() >= c.srv.pollFrom &&
			c.in.empty() && c.win.idle() && c.poller.attach(c) {
			return false, true
		}
		err := c.in.fill()
		if err != nil && c.srv.stopping.Load() && c.in.sweep() {
			continue
		}
		if err != nil {
			if errors.Is(err, os.ErrDeadlineExceeded) && !c.srv.stopping.Load() {
				c.srv.count.frameTimeouts.Add(1)
			}
			return false, false
		}
	}
}

// dispatch appends the gathered runs, and replies inline or through the replier.
func (c *conn) dispatch(closing bool) {
	alone := (closing || c.in.empty()) && c.win.idle()
	c.trackSynchronous(alone && c.isSingleDurablePush())
	var charge int64
	if !alone {
		charge = c.reserve()
	}
	begun := c.srv.clock()
	for i := range c.runs {
		c.runs[i].begun = begun
		c.submit(&c.runs[i], !alone)
	}
	if alone {
		c.inline.settle(c.runs)
	} else {
		c.runs[len(c.runs)-1].charge = charge
		c.win.put(c, c.runs)
	}
	c.resetRuns()
}

// trackSynchronous updates syncStreak and the poller's count of synchronous producers.
func (c *conn) trackSynchronous(alone bool) {
	before := c.syncStreak >= c.srv.pollAfter
	if c.syncStreak++; !alone {
		c.syncStreak = 0
	}
	if now := c.syncStreak >= c.srv.pollAfter; now && !before {
		c.poller.waiting.Add(1)
	} else if before && !now {
		c.poller.waiting.Add(-1)
	}
}

// resetRuns discards the gathered runs.
func (c *conn) resetRuns() {
	clear(c.runs)
	c.runs = c.runs[:0]
	clear(c.payloads)
	c.payloads = c.payloads[:0]
}

// isSingleDurablePush reports whether exactly one durable push was gathered.
func (c *conn) isSingleDurablePush() bool {
	if len(c.runs) != 1 {
		return false
	}
	run := &c.runs[0]
	return run.frames == 1 && run.tier == record.Durable && !run.notStored && run.records > 0
}

// reserve charges the gathered runs to the memory budget and returns the amount. If the budget is
// exhausted, it waits until the connection has nothing in flight and returns 0. Every connection
// may have one buffer of frames in flight uncharged, so none starves.
func (c *conn) reserve() int64 {
	var n int64
	for i := range c.runs {
		n += c.runs[i].cost()
	}
	if c.srv.mem.take(n) {
		return n
	}
	c.win.waitIdle()
	c.in.restart()
	return 0
}

// submit appends one run. With retain set it copies tracked payloads, because the read buffer will
// be overwritten before their ids are computed.
func (c *conn) submit(run *frameRun, retain bool) {
	c.srv.count.runs.Begin()
	c.srv.count.frames[run.kind].Add(uint64(run.frames))
	if run.kind == frame.HealthCheck || run.kind == frame.Nack || run.notStored {
		return
	}
	payloads := c.payloads[run.from:run.to]
	if run.numbered != nil {
		run.notStored = run.numbered.submit(run.tier, payloads)
		return
	}
	var err error
	run.ticket, err = c.app.Append(run.tier, payloads...)
	run.notStored = err != nil
	if run.kind != frame.PushTracked || run.notStored {
		return
	}
	run.payloads = payloads
	if retain {
		run.payloads = copyAll(payloads)
	}
}

func copyAll(payloads [][]byte) [][]byte {
	n := 0
	for _, p := range payloads {
		n += len(p)
	}
	flat := make([]byte, 0, n)
	out := make([][]byte, len(payloads))
	for i, p := range payloads {
		at := len(flat)
		flat = append(flat, p...)
		out[i] = flat[at:]
	}
	return out
}

// write sends replies. It sets a deadline only if the socket buffer is full, and disconnects a peer
// that does not read within WriteTimeout. After a failure it does nothing.
func (c *conn) write(b []byte) {
	if len(b) == 0 || c.broken.Load() {
		return
	}
	n, err := c.tryWrite(b)
	if err == nil && n < len(b) {
		c.srv.count.blockedWrites.Begin()
		defer c.srv.count.blockedWrites.End()
		err = c.nc.SetWriteDeadline(time.Now().Add(c.srv.cfg.WriteTimeout))
		if err == nil {
			_, err = c.nc.Write(b[n:])
		}
		if err == nil {
			err = c.nc.SetWriteDeadline(time.Time{})
		}
	}
	if err == nil {
		return
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		c.srv.count.writeTimeouts.Add(1)
	}
	c.broken.Store(true)
	// The frames of a producer that has exited are still stored: they may be its last log lines.
	if !errors.Is(err, syscall.EPIPE) {
		c.nc.Close() // also stops the reader
	}
}

// tryWrite writes as much as it can without blocking.
func (c *conn) tryWrite(b []byte) (n int, err error) {
	rawErr := c.raw.Write(func(fd uintptr) bool {
		for {
			n, err = unix.Write(int(fd), b)
			switch err {
			case unix.EINTR:
				continue
			case unix.EAGAIN:
				n, err = 0, nil
			}
			return true
		}
	})
	if rawErr != nil {
		return 0, rawErr
	}
	return max(n, 0), err
}

// abort closes the connection immediately.
func (c *conn) abort() {
	c.srv.mu.Lock()
	defer c.srv.mu.Unlock()
	switch {
	case c.nc != nil:
		c.nc.Close()
	case c.fd >= 0:
		_ = syscall.Shutdown(c.fd, syscall.SHUT_RDWR) // fails only if the peer is gone
	}
}

// wake interrupts a blocked read during shutdown.
func (c *conn) wake() {
	c.srv.mu.Lock()
	defer c.srv.mu.Unlock()
	if c.nc != nil { // otherwise resume does it
		_ = c.nc.SetReadDeadline(time.Unix(1, 0)) // an error means that the connection is closed already
	}
}

const (
	lingerTimeout = time.Second
	// lingerBytes exceeds the largest frame, so a peer whose header was rejected can finish writing
	// and read the Nack.
	lingerBytes = 32 << 20
)

// linger half-closes the connection and discards input for a bounded time, so that the peer reads
// its last reply and EOF instead of a reset.
func (c *conn) linger() {
	if c.nc.CloseWrite() != nil {
		return
	}
	if c.nc.SetReadDeadline(time.Now().Add(lingerTimeout)) != nil {
		return
	}
	s := c.srv.mem.slab(0)
	defer c.srv.mem.release(s)
	// The connection is closed next, whatever the error.
	_, _ = io.CopyBuffer(io.Discard, io.LimitReader(readerOnly{c.nc}, lingerBytes), s.b)
}

// readerOnly hides WriteTo, which would make io.CopyBuffer ignore our buffer.
type readerOnly struct{ io.Reader }

// frameRun is a sequence of frames with the same type and durability, appended in one call. A batch
// frame is always its own run.
type frameRun struct {
	kind      frame.Type // HealthCheck, a push type, or Nack, which closes the connection
	tier      record.Durability
	reason    frame.Reason // set for a Nack
	notStored bool         // nothing was appended: Nack(InternalError)
	frames    int
	records   int
	bytes     int   // payload bytes
	charge    int64 // returned to the budget once the replies are written
	from,
	to int // range in conn.payloads
	begun    time.Duration // when the frames were read; see Server.clock
	payloads [][]byte      // set for tracked pushes
	ticket   wab.Ticket
	numbered *numberedRun // set for a numbered push, which does not use ticket
}

// runRecordBytes is the overhead charged for each record in flight.
const runRecordBytes = 64

// cost returns the run's memory charge. Tracked payloads are held twice.
func (run *frameRun) cost() int64 {
	n := run.bytes
	if run.kind == frame.PushTracked {
		n *= 2
	}
	return int64(n + run.weight()*runRecordBytes)
}

// weight returns the run's count against PipelineRecords.
func (run *frameRun) weight() int { return max(run.records, run.frames) }
