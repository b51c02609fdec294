//go:build !linux

package quictransport

import (
	"net"

	"github.com/weir-agent/weir/internal/base/event"
)

func withGRO(conn net.PacketConn, _ *event.Pending) net.PacketConn { return conn }
