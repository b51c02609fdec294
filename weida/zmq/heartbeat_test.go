package zmq

import (
	"io"
	"net"
	"strings"
	"testing"
	"time"
)

// awaitPong waits until the only peer has proved that it has read every message.
func (n *node) awaitPong() {
	isProved := func() bool {
		n.core.mu.Lock()
		defer n.core.mu.Unlock()
		return n.core.pipes[0].heartbeat.provesRead()
	}
	for ctx, tick := bounded(n.t), time.Tick(beat); !isProved(); <-tick {
		must(n.t, ctx.Err())
	}
}

// slowPull returns a socket with heartbeats whose queue holds one message, and a TCP connection that sends it input.
func slowPull(t *testing.T, o Options, input string) (*node, net.Conn) {
	o.ReceiveHighWaterMark = 1
	o.HeartbeatInterval = pause
	o.HeartbeatTimeout = patience
	pull := newNode(t, "PULL", o)
	conn, err := net.Dial("tcp", strings.TrimPrefix(pull.bind(anyPort), "tcp://"))
	must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	must(t, conn.SetDeadline(time.Now().Add(patience)))
	go func() { _, _ = io.WriteString(conn, hello("PUSH")+input) }() // the test may end first
	return pull, conn
}

// awaitOutput reads until a text has arrived count times.
func awaitOutput(t *testing.T, conn net.Conn, text string, count int) {
	t.Helper()
	var output strings.Builder
	for strings.Count(output.String(), text) < count {
		_, err := io.CopyN(&output, conn, 1)
		must(t, err)
	}
}

func TestByDefaultAFullSocketPingsAndReadsNoFurther(t *testing.T) {
	pull, conn := slowPull(t, Options{}, strings.Repeat("\x00\x01x", 100))
	awaitOutput(t, conn, "PING", 3)
	pull.core.mu.Lock()
	defer pull.core.mu.Unlock()
	if queued := pull.core.pipes[0].in.length; queued > 1 {
		t.Errorf("queued %d messages with a high-water mark of 1", queued)
	}
}

func TestALossThatAPingMayHaveCausedNamesTheOption(t *testing.T) {
	pull, conn := slowPull(t, Options{}, "\x00\x01x")
	pull.await("a full queue", func() bool { return pull.core.waiting.length > 0 })
	must(t, conn.(*net.TCPConn).SetLinger(0)) // so that closing resets the connection
	must(t, conn.Close())
	pull.expect("x")
	pull.awaitWarning("Options.HeartbeatWhenIdle")
}

func TestAnIdleTCPPeerIsPinged(t *testing.T) {
	_, conn := slowPull(t, Options{HeartbeatWhenIdle: true}, "")
	awaitOutput(t, conn, "PING", 3)
}

func TestAPeerIsPingedIfItsOwnPingWaitsBehindMessages(t *testing.T) {
	messages := strings.Repeat("\x00\x01x", 100)
	_, conn := slowPull(t, Options{HeartbeatWhenIdle: true}, messages+command("\x04PING\x00\x00")+messages)
	awaitOutput(t, conn, "PING", 3)
}

func TestAPeerWithUnreadMessagesIsNotPingedOrReadWithoutLimit(t *testing.T) {
	// Empty frames use up the allowance with little traffic.
	const frames = 1024
	const limit = 1 + readAheadBytes/(frames*frameOverheadBytes)
	message := strings.Repeat("\x01\x00", frames-1) + "\x00\x00"
	pull, _ := slowPull(t, Options{HeartbeatWhenIdle: true}, strings.Repeat(message, 2*limit))
	pull.awaitPeers(1, 0)

	var pings int
	pull.await("the search for a PING", func() bool {
		pings = pull.core.pipes[0].heartbeat.pings
		return pull.core.pipes[0].in.length >= limit
	})
	<-time.After(2 * pause)
	pull.core.mu.Lock()
	defer pull.core.mu.Unlock()
	if p := pull.core.pipes[0]; p.in.length != limit || p.heartbeat.pings != pings {
		t.Errorf("queued %d messages and sent %d PINGs; want %d and none", p.in.length, p.heartbeat.pings-pings, limit)
	}
}
