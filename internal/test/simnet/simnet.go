// Package simnet is for weir's own tests; programs use package transporttest instead. It simulates
// a packet network within a process, with configurable loss, delay, reordering and duplication
// driven by a random seed.
//
// Its endpoints implement net.PacketConn, so any UDP protocol can run over it. It uses only
// channels and timers, so it works both in real time and in a testing/synctest bubble.
package simnet

import (
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"sync"
	"time"
)

const (
	// inboxPackets is the number of unread packets an endpoint buffers. Like a socket, it drops the
	// excess.
	inboxPackets = 8192
	// firstPort is the first endpoint's port. Later ports are assigned sequentially.
	firstPort = 10000
)

// Conditions describes the network's impairments. The zero value delivers every packet immediately,
// once and in order.
type Conditions struct {
	// Loss, Duplicate and Reorder are the probabilities, from 0 to 1, that a packet is dropped,
	// duplicated or held back.
	Loss, Duplicate, Reorder float64
	// Delay is the one-way latency.
	Delay time.Duration
	// HoldBack is the maximum extra delay of a reordered packet. The delay is uniformly
	// distributed.
	HoldBack time.Duration
	// Cut drops every packet.
	Cut bool
}

// Stats counts packets by outcome.
type Stats struct {
	Sent, Delivered, Lost, Duplicated, Reordered, Overflowed uint64
}

// Network carries packets between endpoints. It is safe for concurrent use.
type Network struct {
	mu         sync.Mutex
	rng        *rand.Rand
	conditions Conditions
	conns      map[netip.AddrPort]*Conn
	nextPort   uint16
	stats      Stats
}

// New returns an empty network. Its behaviour is deterministic for a given seed and packet order.
func New(seed uint64, c Conditions) *Network {
	return &Network{
		rng: rand.New(rand.NewPCG(seed, 0)), conditions: c,
		conns: make(map[netip.AddrPort]*Conn), nextPort: firstPort,
	}
}

// Set changes the conditions for subsequent packets.
func (n *Network) Set(c Conditions) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.conditions = c
}

// Stats returns the counts so far.
func (n *Network) Stats() Stats {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.stats
}

// Listen creates an endpoint with a new address.
func (n *Network) Listen() *Conn {
	n.mu.Lock()
	defer n.mu.Unlock()
	addr := netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, 0, 1}), n.nextPort)
	n.nextPort++
	return n.bind(addr)
}

// ListenAt creates an endpoint at the address of a closed one, like a restarted server.
func (n *Network) ListenAt(addr net.Addr) (*Conn, error) {
	udp, ok := addr.(*net.UDPAddr)
	if !ok {
		return nil, fmt.Errorf("simnet: listen at %v: not an address of this network", addr)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.conns[udp.AddrPort()] != nil {
		return nil, fmt.Errorf("simnet: listen at %v: address in use", addr)
	}
	return n.bind(udp.AddrPort()), nil
}

func (n *Network) bind(addr netip.AddrPort) *Conn {
	c := &Conn{
		network: n, addr: addr, inbox: make(chan packet, inboxPackets), closed: make(chan struct{}),
		deadline: deadline{passed: make(chan struct{})},
	}
	n.conns[addr] = c
	return c
}

// packet is a received datagram.
type packet struct {
	from net.Addr
	data []byte
}

// send applies the conditions to one packet. It takes ownership of data.
func (n *Network) send(from *Conn, to netip.AddrPort, data []byte) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.stats.Sent++
	c := n.conditions
	if c.Cut || n.rng.Float64() < c.Loss {
		n.stats.Lost++
		return
	}
	copies := 1
	if n.rng.Float64() < c.Duplicate {
		copies = 2
		n.stats.Duplicated++
	}
	for range copies {
		delay := c.Delay
		if c.HoldBack > 0 && n.rng.Float64() < c.Reorder {
			delay += time.Duration(n.rng.Int64N(int64(c.HoldBack)))
			n.stats.Reordered++
		}
		p := packet{from: from.LocalAddr(), data: data}
		if delay == 0 {
			n.deliverLocked(to, p)
			continue
		}
		time.AfterFunc(delay, func() {
			n.mu.Lock()
			defer n.mu.Unlock()
			n.deliverLocked(to, p)
		})
	}
}

// deliverLocked puts a packet into an endpoint's inbox.
func (n *Network) deliverLocked(to netip.AddrPort, p packet) {
	end := n.conns[to]
	if end == nil {
		n.stats.Lost++
		return
	}
	select {
	case end.inbox <- p:
		n.stats.Delivered++
	default:
		n.stats.Overflowed++
	}
}

// Conn is a network endpoint.
type Conn struct {
	network  *Network
	addr     netip.AddrPort
	inbox    chan packet
	closed   chan struct{}
	once     sync.Once
	deadline deadline
}

var _ net.PacketConn = (*Conn)(nil)

// ReadFrom returns the next packet, truncated to len(p).
func (c *Conn) ReadFrom(p []byte) (int, net.Addr, error) {
	passed := c.deadline.channel()
	select {
	case <-c.closed:
		return 0, nil, net.ErrClosed
	case <-passed:
		return 0, nil, os.ErrDeadlineExceeded
	default:
	}
	select {
	case got := <-c.inbox:
		return copy(p, got.data), got.from, nil
	case <-c.closed:
		return 0, nil, net.ErrClosed
	case <-passed:
		return 0, nil, os.ErrDeadlineExceeded
	}
}

// WriteTo sends p to an endpoint on the same network. It never blocks, and packet loss is not an
// error.
func (c *Conn) WriteTo(p []byte, to net.Addr) (int, error) {
	select {
	case <-c.closed:
		return 0, net.ErrClosed
	default:
	}
	udp, ok := to.(*net.UDPAddr)
	if !ok {
		return 0, fmt.Errorf("simnet: write to %v: not an address of this network", to)
	}
	addr := udp.AddrPort()
	addr = netip.AddrPortFrom(addr.Addr().Unmap(), addr.Port())
	c.network.send(c, addr, append([]byte(nil), p...))
	return len(p), nil
}

// Close removes the endpoint from the network. Packets in flight to it are lost.
func (c *Conn) Close() error {
	c.once.Do(func() {
		close(c.closed)
		c.network.mu.Lock()
		defer c.network.mu.Unlock()
		delete(c.network.conns, c.addr)
	})
	return nil
}

// LocalAddr returns the endpoint's address, a *net.UDPAddr.
func (c *Conn) LocalAddr() net.Addr { return net.UDPAddrFromAddrPort(c.addr) }

// SetDeadline sets the read deadline. Writes never block.
func (c *Conn) SetDeadline(t time.Time) error { return c.SetReadDeadline(t) }

// SetReadDeadline sets the time after which pending and future reads fail with
// os.ErrDeadlineExceeded. The zero time means no deadline.
func (c *Conn) SetReadDeadline(t time.Time) error {
	c.deadline.set(t)
	return nil
}

// SetWriteDeadline does nothing, because writes never block.
func (c *Conn) SetWriteDeadline(time.Time) error { return nil }

// deadline is a deadline that can be changed while a read is blocked on it.
type deadline struct {
	mu     sync.Mutex
	timer  *time.Timer
	passed chan struct{}
}

func (d *deadline) channel() <-chan struct{} {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.passed
}

func (d *deadline) set(t time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.timer != nil {
		d.timer.Stop()
		d.timer = nil
	}
	select {
	case <-d.passed:
		d.passed = make(chan struct{})
	default:
	}
	if t.IsZero() {
		return
	}
	wait := time.Until(t)
	if wait <= 0 {
		close(d.passed)
		return
	}
	var timer *time.Timer
	timer = time.AfterFunc(wait, func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		if d.timer == timer { // otherwise the deadline changed while this waited for the lock
			d.timer = nil
			close(d.passed)
		}
	})
	d.timer = timer
}
