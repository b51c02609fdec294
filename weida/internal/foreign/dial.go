package foreign

import (
	"context"
	"fmt"
	"net"
	"time"
)

const (
	// ConnectTimeout limits connecting and logging in to one host.
	ConnectTimeout = 10 * time.Second
	// CloseTimeout is how long a server gets to take part in an orderly close.
	CloseTimeout = 250 * time.Millisecond
)

// Failover calls connect for one host after another, until it succeeds.
func Failover[T any](ctx context.Context, hosts []string, connect func(context.Context, string) (T, error)) (T, error) {
	var failures error
	for _, host := range hosts {
		attempt, cancel := context.WithTimeout(ctx, ConnectTimeout)
		connected, err := connect(attempt, host)
		cancel()
		switch {
		case err == nil, len(hosts) == 1:
			return connected, err
		case failures == nil:
			failures = fmt.Errorf("%s: %w", host, err)
		default:
			failures = fmt.Errorf("%w; %s: %w", failures, host, err)
		}
	}
	var none T
	return none, failures
}

// Socket is the TCP connection under a client library. The libraries wait without a limit for a server that has
// stopped reading, as RabbitMQ does under an alarm. Closing the socket is the only way to interrupt them.
type Socket struct {
	net.Conn
	Host string // with the port
}

// Dial connects to a host and calls login. It closes the socket if login fails, or if ctx ends before login returns.
func Dial[T any](ctx context.Context, host string, login func(Socket) (T, error)) (T, error) {
	var none T
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", host)
	if err != nil {
		return none, err
	}
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	client, err := login(Socket{conn, host})
	if err == nil {
		return client, nil
	}
	_ = conn.Close() // the library may have closed it already
	if ctx.Err() != nil {
		return none, fmt.Errorf("log in to %s: %w", host, ctx.Err())
	}
	return none, err
}

// Shutdown calls the library's orderly close, and interrupts it after CloseTimeout.
func (s Socket) Shutdown(orderly func()) {
	defer time.AfterFunc(CloseTimeout, func() { _ = s.Close() }).Stop()
	orderly()
	_ = s.Close() // the library may have closed it already
}
