//go:build !linux

package zmq

import "net"

// unacknowledged returns 0, because the number of unconfirmed bytes is known only on Linux.
func unacknowledged(net.Conn) int64 { return 0 }
