package session

import (
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-agent/weir/weida/transport"
)

// What a link pays to Options.LinkMemory, in bytes, besides its headers.
const (
	streamCost = 12 << 10 // a goroutine with a stack of 8 KiB, and the stream's state in each layer
	filterCost = 2 << 10  // a subscription with the longest path and filter
	slotCost   = 32       // a stream's place in Conn.arrivals
)

// overdrawnPause is how often a link looks whether evicted links have freed their memory.
const overdrawnPause = 20 * time.Millisecond

// openAccount makes the link pay for its memory, if the host has a budget.
func (c *Conn) openAccount() {
	c.account = c.Host.budget.Open(func() {
		// The caller may be the transport's own goroutine, for which Close waits.
		go c.Link.Close(transport.CodeLimitExceeded, "the memory for links is used up")
	})
	if l, ok := c.Link.(transport.Metered); ok && c.account != nil {
		l.Meter(c.account.Charge)
	}
}

// intake counts the memory of a link's accepted streams of one kind.
type intake struct {
	held  atomic.Int64
	freed chan struct{} // capacity 1
}

func newIntake() *intake { return &intake{freed: make(chan struct{}, 1)} }

// awaitRoom waits until the link may accept another stream, or closes. The streams that wait cost less
// than accepted ones, and their sender soon blocks.
func (c *Conn) awaitRoom(in *intake) {
	for c.account.Overdrawn() && in.held.Load() > 0 && !c.Ended() {
		time.Sleep(overdrawnPause)
	}
	// On sockets, accepted streams may be waiting for one that comes later.
	for c.account != nil && !c.overSocket() && in.held.Load() >= c.account.Allowance() {
		select {
		case <-c.ready:
		default:
			return // the next stream may be the HELLO
		}
		select {
		case <-in.freed:
		case <-c.Link.Done():
			return
		}
	}
}

// metered is an accepted stream that is paid for until it ends.
type metered struct {
	transport.ReceiveStream
	account *account
	intake  *intake

	mu    sync.Mutex
	held  int
	ended bool
}

// meter starts to charge for s.
func (c *Conn) meter(s transport.ReceiveStream, in *intake) transport.ReceiveStream {
	if c.account == nil {
		return s
	}
	m := &metered{ReceiveStream: s, account: c.account, intake: in}
	m.charge(streamCost)
	return m
}

func (m *metered) charge(n int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.ended {
		m.held += n
		m.intake.held.Add(int64(n))
		m.account.Charge(n)
	}
}

// end stops charging for the stream, and returns what it held.
func (m *metered) end() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	held := m.held
	m.held, m.ended = 0, true
	m.intake.held.Add(-int64(held))
	m.account.Charge(-held)
	select {
	case m.intake.freed <- struct{}{}:
	default:
	}
	return held
}

func (m *metered) Read(p []byte) (int, error) {
	n, err := m.ReceiveStream.Read(p)
	if errors.Is(err, io.EOF) {
		m.account.Progress(m.end())
	} else if err != nil {
		m.end()
	}
	return n, err
}

func (m *metered) Stop(code uint64) {
	m.end()
	m.ReceiveStream.Stop(code)
}

// Hold charges n bytes, which the caller is about to allocate for the payload, to Options.LinkMemory.
// It returns false, and charges nothing, if they are not available at present.
func (t *IncomingTransfer) Hold(n int) bool { return t.conn.account.Hold(n) }

// Release gives back n bytes from Hold. It may be called after the transfer has ended.
func (t *IncomingTransfer) Release(n int) { t.conn.account.Release(n) }

// MaxHold returns the most that Hold can ever grant, or 0 if there is no limit.
func (t *IncomingTransfer) MaxHold() int { return maxBodies(t.conn.Host.Options.LinkMemory) }
