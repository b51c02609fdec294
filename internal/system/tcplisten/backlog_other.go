//go:build !linux

package tcplisten

import "net"

func raiseBacklog(uintptr) {}

// RaiseBacklogAt does nothing, because package net needs no /proc on this platform.
func RaiseBacklogAt(net.Addr) {}
