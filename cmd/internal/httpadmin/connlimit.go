package httpadmin

import (
	"net"
	"net/http"
	"sync"
)

// connLimiter limits a server's open connections. Over the limit, it closes the connection that has
// been idle longest, or the new one if all others have a request in progress. Peers that merely
// hold connections open therefore cannot lock others out.
type connLimiter struct {
	limit int

	mu    sync.Mutex
	open  map[net.Conn]*connState // guarded by mu
	clock uint64                  // counts state changes; guarded by mu
}

// connState is the state of an open connection.
type connState struct {
	active bool
	since  uint64 // connLimiter.clock at the last state change
}

func newConnLimiter(limit int) *connLimiter {
	return &connLimiter{limit: limit, open: map[net.Conn]*connState{}}
}

// onConnState is the http.Server.ConnState hook. The server calls it for a new connection before
// accepting the next one.
func (b *connLimiter) onConnState(c net.Conn, state http.ConnState) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if state == http.StateClosed || state == http.StateHijacked {
		delete(b.open, c)
		return
	}
	if state != http.StateNew && b.open[c] == nil {
		return // already evicted
	}
	b.clock++
	b.open[c] = &connState{active: state == http.StateActive, since: b.clock}
	if len(b.open) <= b.limit {
		return
	}
	victim := c
	for other, p := range b.open {
		if other != c && !p.active && (victim == c || p.since < b.open[victim].since) {
			victim = other
		}
	}
	delete(b.open, victim)
	_ = victim.Close() // the server notices and cleans up
}
