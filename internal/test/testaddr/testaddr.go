// Package testaddr reserves local addresses for tests whose daemons need a fixed port that is still
// free after a restart.
package testaddr

import (
	"fmt"
	"math/rand/v2"
	"net"
	"testing"

	"github.com/weir-agent/weir/internal/test/launch"
)

// The ports are below the ephemeral range, so only another test could take one. Each even port
// serves as the lock for the next odd port.
const (
	first = 12000
	last  = 32000
)

// Reserve returns a loopback host:port that is free for TCP and UDP. No other caller of Reserve
// gets it until the test ends.
func Reserve(t testing.TB) string {
	t.Helper()
	for range last - first {
		port := first + 2*rand.IntN((last-first)/2)
		lock, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", port))
		if err != nil {
			continue
		}
		address := fmt.Sprint("127.0.0.1:", port+1)
		if !free(address) {
			_ = lock.Close() // nothing was written to it
			continue
		}
		t.Cleanup(func() { _ = lock.Close() }) // likewise
		return address
	}
	t.Fatal("this machine has no free port")
	return ""
}

func free(address string) bool {
	defer launch.HoldForks()()
	l, err := net.Listen("tcp", address)
	if err != nil {
		return false
	}
	defer func() { _ = l.Close() }() // only a probe
	u, err := net.ListenPacket("udp", address)
	if err != nil {
		return false
	}
	_ = u.Close() // likewise
	return true
}
