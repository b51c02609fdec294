package send

import "runtime"

// growStack gives a new goroutine the stack that a call of the HTTP sink needs. The runtime would double it several
// times and copy every frame each time, which takes a seventh of the CPU time when each record has its own call.
//
//go:noinline
func growStack() {
	var frame [10 << 10]byte
	runtime.KeepAlive(&frame)
}
