package setup

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

// ErrClosed is returned by a Dial that completes after Close.
var ErrClosed = errors.New("the sink is closed")

// Conns dials and tracks a client's connections, so that Close can interrupt any operation on them.
// It is safe for concurrent use.
type Conns struct {
	dialer    net.Dialer
	addresses addresses
	ctx       context.Context // canceled by Close
	cancel    context.CancelFunc

	mu     sync.Mutex
	open   map[*conn]struct{} // guarded by mu
	closed bool               // guarded by mu
}

// NewConns returns a Conns that allows connectTimeout for name resolution and connecting.
func NewConns(connectTimeout time.Duration) *Conns {
	c := &Conns{dialer: net.Dialer{Timeout: connectTimeout}, open: map[*conn]struct{}{}}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	return c
}

// Dial is like net.Dialer.DialContext, but is also canceled by Close.
func (c *Conns) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(c.ctx, cancel)()
	plain, err := c.addresses.dial(ctx, &c.dialer, network, address)
	if err != nil {
		return nil, err
	}
	one := &conn{Conn: plain, owner: c}
	c.mu.Lock()
	closed := c.closed
	if !closed {
		c.open[one] = struct{}{}
	}
	c.mu.Unlock()
	if closed {
		return nil, errors.Join(ErrClosed, plain.Close())
	}
	return one, nil
}

// ChangeAddress has each later Dial prefer another address of its host than the one that was dialed last.
func (c *Conns) ChangeAddress() { c.addresses.demoteLast() }

// Close closes every connection, cancels pending dials and refuses new ones. It may be called more
// than once.
func (c *Conns) Close() {
	c.cancel()
	c.mu.Lock()
	c.closed = true
	open := c.open
	c.open = nil
	c.mu.Unlock()
	for one := range open {
		_ = one.Conn.Close() // the connection is being discarded
	}
}

// Open returns how many connections are open.
func (c *Conns) Open() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.open)
}

// All returns the open connections.
func (c *Conns) All() []net.Conn {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := make([]net.Conn, 0, len(c.open))
	for one := range c.open {
		all = append(all, one)
	}
	return all
}

type conn struct {
	net.Conn
	owner         *Conns
	written, read atomic.Int64
}

// writeChunk is the most that is written at once, so that Counts follows a long write. A full socket
// wakes its writer only after much of it has drained, so the chunk adds little to that.
const writeChunk = 256 << 10

func (c *conn) Write(b []byte) (total int, err error) {
	for {
		n, err := c.Conn.Write(b[total:min(len(b), total+writeChunk)])
		c.written.Add(int64(n))
		if total += n; err != nil || total == len(b) {
			return total, err
		}
	}
}

func (c *conn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.read.Add(int64(n))
	return n, err
}

// Counts implements flow.Link.
func (c *conn) Counts() (written, queued, read int64) {
	written = c.written.Load()
	if s, ok := c.Conn.(syscall.Conn); ok {
		if raw, err := s.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) { queued = int64(sendQueue(fd)) }) // fails once it is closed
		}
	}
	return written, queued, c.read.Load()
}

func (c *conn) Close() error {
	c.owner.mu.Lock()
	delete(c.owner.open, c)
	c.owner.mu.Unlock()
	return c.Conn.Close()
}
