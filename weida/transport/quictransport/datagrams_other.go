//go:build !linux

package quictransport

import "net"

func withGRO(conn net.PacketConn) net.PacketConn { return conn }
