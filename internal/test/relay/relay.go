// Package relay is a distant link for tests and benchmarks. It delays traffic, drops datagrams and counts bytes,
// also where the kernel has no netem.
package relay

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"net"
	"sync/atomic"
	"syscall"
	"time"
)

// What the layers below add to a packet, and the payload of a full TCP segment.
const (
	udpHeaders = 28
	tcpHeaders = 52
	tcpPayload = 1448
)

// Link is the way between some clients and one server.
type Link struct {
	// Delay applies to each direction, and Loss is the share of datagrams that are dropped.
	Delay time.Duration
	Loss  float64
	// Bytes counts both directions, with their headers.
	Bytes atomic.Int64
}

type packet struct {
	due  time.Time
	data []byte
}

// delayed returns a queue whose packets go to write when they are due, until it is closed.
func delayed(write func([]byte)) chan<- packet {
	queue := make(chan packet, 1<<14)
	go func() {
		for p := range queue {
			time.Sleep(time.Until(p.due))
			write(p.data)
		}
	}()
	return queue
}

func (l *Link) datagram(queue chan<- packet, data []byte) {
	l.Bytes.Add(int64(len(data) + udpHeaders))
	if rand.Float64() >= l.Loss {
		queue <- packet{time.Now().Add(l.Delay), bytes.Clone(data)}
	}
}

// UDP relays between the clients of near and a server, until near is closed.
func (l *Link) UDP(near *net.UDPConn, server string) {
	const buffer = 4 << 20
	_ = near.SetReadBuffer(buffer) // a smaller one only loses more
	queues := map[string]chan<- packet{}
	buf := make([]byte, 1<<16)
	for {
		n, client, err := near.ReadFromUDP(buf)
		if err != nil {
			return
		}
		queue := queues[client.String()]
		if queue == nil {
			far, err := net.Dial("udp", server)
			if err != nil {
				continue
			}
			defer far.Close()
			queue = delayed(func(b []byte) { _, _ = far.Write(b) }) // a failure is a loss
			defer close(queue)
			queues[client.String()] = queue
			go l.answers(far, delayed(func(b []byte) { _, _ = near.WriteToUDP(b, client) }))
		}
		l.datagram(queue, buf[:n])
	}
}

func (l *Link) answers(far net.Conn, queue chan<- packet) {
	defer close(queue)
	buf := make([]byte, 1<<16)
	for {
		n, err := far.Read(buf)
		if err == nil {
			l.datagram(queue, buf[:n])
		} else if !errors.Is(err, syscall.ECONNREFUSED) { // the server may come back
			return
		}
	}
}

// TCP is like UDP. It ends each connection nearby, so TCP pays neither for its handshake nor for slow start.
func (l *Link) TCP(near net.Listener, server string) {
	for {
		client, err := near.Accept()
		if err != nil {
			return
		}
		defer client.Close()
		far, err := net.Dial("tcp", server)
		if err != nil {
			continue
		}
		defer far.Close()
		go l.stream(client, far)
		go l.stream(far, client)
	}
}

func (l *Link) stream(from, to net.Conn) {
	queue := delayed(func(b []byte) { _, _ = to.Write(b) }) // the other direction notices a failure
	defer close(queue)
	buf := make([]byte, 1<<16)
	for {
		n, err := from.Read(buf)
		if err != nil {
			return
		}
		l.Bytes.Add(int64(n + tcpHeaders*(1+(n-1)/tcpPayload)))
		queue <- packet{time.Now().Add(l.Delay), bytes.Clone(buf[:n])}
	}
}
