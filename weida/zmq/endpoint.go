package zmq

import (
	"context"
	"errors"
	"io/fs"
	"net"
	"os"
	"strconv"
	"strings"
	"syscall"
)

// endpoint is a transport and an address.
type endpoint struct {
	transport string // tcp, ipc or inproc
	address   string
	context   *Context
	tcp       string // the network for package net: tcp or tcp4
}

func parseEndpoint(text string, o *Options) (endpoint, error) {
	transport, address, _ := strings.Cut(text, "://")
	e := endpoint{transport: transport, address: address, context: o.Context, tcp: "tcp"}
	if o.IPv4Only {
		e.tcp = "tcp4"
	}
	isKnown := transport == "tcp" || transport == "ipc" || transport == "inproc"
	if !isKnown || address == "" {
		return e, errors.New("an endpoint is tcp://HOST:PORT, ipc://PATH or inproc://NAME")
	}
	if transport == "inproc" && o.Context == nil {
		return e, errors.New("an inproc endpoint needs Options.Context, the same one for both sockets")
	}
	if transport != "tcp" {
		return e, nil
	}

	host, port, err := net.SplitHostPort(address)
	if port == "*" {
		port = "0"
	}
	_, portErr := strconv.ParseUint(port, 10, 16)
	if err != nil || portErr != nil || host == "" {
		return e, errors.New("a TCP endpoint is tcp://HOST:PORT, with a port of up to 65535")
	}
	if o.IPv4Only && strings.Contains(host, ":") {
		return e, errors.New("the address is IPv6, but Options.IPv4Only is set")
	}
	if host == "*" {
		host = ""
	}
	e.address = net.JoinHostPort(host, port)
	return e, nil
}

func (e endpoint) String() string {
	return e.transport + "://" + e.address
}

func (e endpoint) isWildcard() bool {
	return e.transport == "tcp" && (strings.HasPrefix(e.address, ":") || strings.HasSuffix(e.address, ":0"))
}

func (e endpoint) dial(ctx context.Context) (net.Conn, error) {
	switch e.transport {
	case "inproc":
		return e.context.dial(ctx, e.address)
	case "ipc":
		return new(net.Dialer).DialContext(ctx, "unix", e.address)
	default:
		return new(net.Dialer).DialContext(ctx, e.tcp, e.address)
	}
}

func (e endpoint) listen(ctx context.Context) (net.Listener, error) {
	switch e.transport {
	case "inproc":
		return e.context.listen(e.address)
	case "ipc":
		if e.isAbandoned(ctx) {
			_ = os.Remove(e.address) // if this fails, Listen says that the address is in use
		}
		return new(net.ListenConfig).Listen(ctx, "unix", e.address)
	default:
		return new(net.ListenConfig).Listen(ctx, e.tcp, e.address)
	}
}

// isAbandoned reports whether an IPC endpoint is the socket file of a process that has died.
func (e endpoint) isAbandoned(ctx context.Context) bool {
	info, err := os.Lstat(e.address)
	if err != nil || info.Mode().Type() != fs.ModeSocket {
		return false
	}
	conn, err := e.dial(ctx)
	if err == nil {
		_ = conn.Close() // nothing was sent
	}
	return errors.Is(err, syscall.ECONNREFUSED)
}
