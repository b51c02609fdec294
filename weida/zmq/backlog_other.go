//go:build !linux

package zmq

import "net"

// raiseBacklog does nothing, because package net needs no /proc on this platform.
func raiseBacklog(net.Listener) {}
