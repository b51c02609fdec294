package connector

import (
	"io"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

func TestReadingPausesUntilMessagesAreHandled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 1 << 20
		client, server := net.Pipe()
		defer server.Close()
		c := &readAhead{Conn: client, done: t.Context().Done(), handled: make(chan struct{}, 1)}
		var read atomic.Int64
		go func() { _, _ = server.Write(make([]byte, 2*maxReadAhead)) }()
		go func() {
			for {
				if _, err := io.CopyN(io.Discard, c, size); err != nil {
					return
				}
				c.begin()
				read.Add(size)
			}
		}()
		for _, want := range []int64{maxReadAhead, maxReadAhead + size} {
			synctest.Wait()
			if got := read.Load(); got != want {
				t.Errorf("%d bytes are read, want %d", got, want)
			}
			c.end(size)
		}
	})
}
