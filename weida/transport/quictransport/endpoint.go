package quictransport

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"sync"

	quic "github.com/quic-go/quic-go"

	"github.com/weir-agent/weir/internal/base/event"
)

// endpoint owns the socket of a dialler or listener and counts the links that use it.
type endpoint struct {
	tr *quic.Transport
	// evicted counts the links that are being closed for exceeding a limit. On Linux the socket is not read
	// meanwhile, or under overload peers would fill memory faster than closing links frees it.
	evicted event.Pending

	mu     sync.Mutex
	links  int
	closed bool
	idle   chan struct{} // closed when the endpoint is closed and has no links

	free    sync.Once
	freeErr error
}

// newEndpoint takes ownership of conn. If resetKey is nil, it uses a random key.
func newEndpoint(conn net.PacketConn, resetKey *[32]byte) *endpoint {
	key := new(quic.StatelessResetKey)
	if resetKey != nil {
		*key = *resetKey
	} else {
		_, _ = rand.Read(key[:]) // never fails
	}
	e := &endpoint{idle: make(chan struct{})}
	e.tr = &quic.Transport{Conn: withGRO(conn, &e.evicted), StatelessResetKey: key}
	return e
}

// add registers a link. It returns false if the endpoint is closed.
func (e *endpoint) add() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.closed {
		return false
	}
	e.links++
	return true
}

// remove unregisters a closed link.
func (e *endpoint) remove() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.links--
	if e.closed && e.links == 0 {
		close(e.idle)
	}
}

// markClosed makes further calls to add fail. It returns false if the endpoint was already closed.
func (e *endpoint) markClosed() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.closed {
		return false
	}
	e.closed = true
	if e.links == 0 {
		close(e.idle)
	}
	return true
}

// wait blocks until a closed endpoint has no links or ctx is done, then closes the socket.
func (e *endpoint) wait(ctx context.Context) error {
	var err error
	select {
	case <-e.idle:
	case <-ctx.Done():
		err = ctx.Err()
	}
	e.free.Do(func() {
		e.freeErr = errors.Join(e.tr.Close(), e.tr.Conn.Close())
	})
	return errors.Join(err, e.freeErr)
}

// listenUDP opens a dual-stack UDP socket, or an IPv4 socket if IPv6 is unavailable.
func listenUDP() (*net.UDPConn, error) {
	conn, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv6zero})
	if err == nil {
		return conn, nil
	}
	conn, err4 := net.ListenUDP("udp4", &net.UDPAddr{IP: net.IPv4zero})
	if err4 != nil {
		return nil, fmt.Errorf("quictransport: open a socket: %w", errors.Join(err, err4))
	}
	return conn, nil
}
