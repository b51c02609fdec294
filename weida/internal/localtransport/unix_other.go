//go:build !linux && !darwin

package localtransport

import (
	"context"
	"net"

	"github.com/weir-agent/weir/weida/transport"
)

// ListenUnix fails with ErrUnavailable.
func ListenUnix(string, Config) (transport.Listener, error) { return nil, ErrUnavailable }

// ListenUnixFor fails with ErrUnavailable.
func ListenUnixFor(string, Config, func(transport.Identity) bool) (transport.Listener, error) {
	return nil, ErrUnavailable
}

// ServeUnix fails with ErrUnavailable.
func ServeUnix(net.Listener, Config) (transport.Listener, error) { return nil, ErrUnavailable }

// DialUnix fails with ErrUnavailable.
func DialUnix(context.Context, string, Config) (transport.Link, error) { return nil, ErrUnavailable }
