package relay

import (
	"io"
	"net"
	"slices"
	"sync"
)

// Streams relays connections to a server. When one direction of a connection ends, both are closed.
type Streams struct {
	// Network and Server are passed to net.Dial.
	Network, Server string
	// ToServer and ToClient copy one direction until it ends. If nil, the bytes pass unchanged.
	ToServer, ToClient func(to, from net.Conn)

	mu   sync.Mutex
	open []net.Conn // oldest first
}

// Serve relays the clients of near until near is closed. It then cuts them, and waits for the copying to end.
func (s *Streams) Serve(near net.Listener) {
	var clients sync.WaitGroup
	defer clients.Wait()
	defer s.Cut()
	for {
		client, err := near.Accept()
		if err != nil {
			return
		}
		server, err := net.Dial(s.Network, s.Server)
		if err != nil {
			client.Close()
			continue
		}
		s.mu.Lock()
		s.open = append(s.open, server, client)
		s.mu.Unlock()
		clients.Go(func() { s.pass(server, client, s.ToServer) })
		clients.Go(func() { s.pass(client, server, s.ToClient) })
	}
}

func (s *Streams) pass(to, from net.Conn, copyAll func(to, from net.Conn)) {
	if copyAll != nil {
		copyAll(to, from)
	} else {
		_, _ = io.Copy(to, from) // the peers see a failure as the end of their connection
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	to.Close()
	from.Close()
	s.open = slices.DeleteFunc(s.open, func(c net.Conn) bool { return c == to || c == from })
}

// Cut closes every connection, oldest first, as the kernel does for a process that is killed.
func (s *Streams) Cut() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.open {
		c.Close()
	}
}
