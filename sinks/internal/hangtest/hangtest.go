// Package hangtest has a server that hangs, for the tests of sinks that take several hosts.
package hangtest

import (
	"io"
	"net"
	"testing"
)

// Listen returns a loopback address that accepts connections and never answers, until the test ends.
func Listen(t testing.TB) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer conn.Close()
				_, _ = io.Copy(io.Discard, conn) // it returns when the client gives up
			}()
		}
	}()
	return l.Addr().String()
}
