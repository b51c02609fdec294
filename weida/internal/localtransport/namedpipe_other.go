//go:build !windows

package localtransport

import (
	"context"

	"github.com/weir-agent/weir/weida/transport"
)

// ListenPipe fails with ErrUnavailable.
func ListenPipe(string, Config) (transport.Listener, error) { return nil, ErrUnavailable }

// DialPipe fails with ErrUnavailable.
func DialPipe(context.Context, string, Config) (transport.Link, error) { return nil, ErrUnavailable }
