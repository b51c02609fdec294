package localtransport

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/weida/transport"
)

// slowConn is a connection whose last write waits for writable, and that reports when it is closed.
type slowConn struct {
	conn
	name     string
	writable chan struct{}
	ended    chan string
}

func (c slowConn) SetWriteDeadline(time.Time) error { return nil }
func (c slowConn) tryWrite(b []byte) (int, error)   { <-c.writable; return len(b), nil }
func (c slowConn) Close() error                     { c.ended <- c.name; return nil }

// The peer takes a stream that ends before the control connection for one that was canceled.
func TestAStreamThatArrivesDuringTheCloseEndsAfterTheLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		writable, ended := make(chan struct{}), make(chan string, 2)
		control := slowConn{name: "control", writable: writable, ended: ended}
		l := newSocketLink(control, transport.Info{}, Config{}.withDefaults(), func() {})
		go l.Close(transport.CodeShutdown, "")
		synctest.Wait()
		go l.admit(slowConn{name: "stream", ended: ended})
		synctest.Wait()
		close(writable)
		if first, second := <-ended, <-ended; first != "control" {
			t.Errorf("closed the %s before the %s", first, second)
		}
	})
}
