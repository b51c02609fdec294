package zmq

import (
	"bytes"
	"errors"
	"io"
	"net"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// These tests spell out the wire, as RFCs 23 and 37 give it.

func greeting(minor byte, mechanism string) string {
	start := "\xff\x00\x00\x00\x00\x00\x00\x00\x00\x7f\x03" + string(minor) + mechanism
	return start + strings.Repeat("\x00", 64-len(start))
}

func command(body string) string { return string([]byte{4, byte(len(body))}) + body }

func ready(socketType string) string {
	return command("\x05READY\x0bSocket-Type\x00\x00\x00" + string(byte(len(socketType))) + socketType)
}

func hello(socketType string) string { return greeting(1, "NULL") + ready(socketType) }

// rawPeer connects to a new socket, and sends it input. It returns the socket, and what it has sent by the time it
// closes the connection. It needs a synctest bubble.
func rawPeer(t *testing.T, k kind, o Options, input string) (*node, <-chan string) {
	o.Context = new(Context)
	n := newNode(t, k, o)
	n.bind("inproc://test")
	conn, err := o.Context.dial(t.Context(), "test")
	must(t, err)
	output := make(chan string, 1)
	go func() { _, _ = io.WriteString(conn, input) }() // the socket may stop reading
	go func() {
		all, _ := io.ReadAll(conn)
		output <- string(all)
	}()
	synctest.Wait()
	return n, output
}

func TestSubscriptionsFollowThePeersVersion(t *testing.T) {
	forms := map[byte]string{0: "\x00\x02\x01a", 1: command("\x09SUBSCRIBEa")}
	for minor, form := range forms {
		synctest.Test(t, func(t *testing.T) {
			sub, output := rawPeer(t, "SUB", Options{}, greeting(minor, "NULL")+ready("PUB"))
			sub.subscribe("a")
			synctest.Wait()
			sub.close()
			if got := <-output; got != hello("SUB")+form {
				t.Errorf("a 3.%d publisher got %q", minor, got)
			}

			pub, output := rawPeer(t, "PUB", Options{}, greeting(minor, "NULL")+ready("SUB")+form)
			pub.say("b")
			pub.say("ab", "c")
			pub.close()
			if got := <-output; got != hello("PUB")+"\x01\x02ab\x00\x01c" {
				t.Errorf("a 3.%d subscriber got %q", minor, got)
			}
		})
	}
}

func TestASilentPeerIsDisconnected(t *testing.T) {
	pinging := Options{HeartbeatInterval: time.Second}
	for name, c := range map[string]struct {
		options Options
		input   string
		after   time.Duration
		sent    string
	}{
		"in the handshake": {Options{}, greeting(1, "NULL"), 10 * time.Second, ""},
		"after our PING":   {pinging, hello("PUSH"), 3 * time.Second, command("\x04PING\x00\x00")},
		"after its TTL":    {Options{}, hello("PUSH") + command("\x04PING\x00\x14id"), 2 * time.Second, command("\x04PONGid")},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			_, output := rawPeer(t, "PULL", c.options, c.input)
			if got := <-output; time.Since(began) != c.after || !strings.Contains(got, c.sent) {
				t.Errorf("%s: disconnected after %v, having sent %q", name, time.Since(began), got)
			}
		})
	}
}

func TestAnOlderPeerIsNotPinged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pull, output := rawPeer(t, "PULL", Options{HeartbeatInterval: time.Second}, greeting(0, "NULL")+ready("PUSH"))
		<-time.After(time.Minute)
		pull.awaitWarning("gets no heartbeats")
		pull.await("no end", func() bool { return pull.ends == 0 })
		pull.close()
		if got := <-output; got != hello("PULL") {
			t.Errorf("got %q", got)
		}
	})
}

// No input has the bytes that it announces, so each refusal comes before they are read.
func TestInvalidInputEndsTheConnectionAtOnce(t *testing.T) {
	const terabyte = "\x00\x00\x01\x00\x00\x00\x00\x00"
	for input, want := range map[string]string{
		"G": "not a ZeroMQ socket",
		"\xff\x00\x00\x00\x00\x00\x00\x00\x00\x7f\x01":         "older than 3.0",
		greeting(1, "NULL") + "\x06" + terabyte:                "command of more than 8192 bytes",
		greeting(1, "NULL") + "\x00\x01":                       "a message during the handshake",
		greeting(1, "NULL") + command("\x05READY\x01a\xff"):    "invalid name",
		hello("PUSH") + "\x06" + terabyte:                      "command of more than 8192 bytes",
		hello("PUSH") + "\x02" + terabyte:                      "more than 10 bytes",
		hello("PUSH") + "\x01\x06abcdef\x00\x05":               "more than 10 bytes",
		hello("PUSH") + "\x01\x00\x01\x00\x01\x00\x00\x01":     "more than 3 frames",
		hello("PUSH") + "\x08\x00":                             "invalid flags",
		hello("PUSH") + "\x02\xff\xff\xff\xff\xff\xff\xff\xff": "invalid size",
	} {
		synctest.Test(t, func(t *testing.T) {
			pull, output := rawPeer(t, "PULL", Options{MaxMessageBytes: 10, MaxFrames: 3}, input)
			if len(output) == 0 {
				t.Errorf("%q: the connection is still open", input)
			}
			pull.awaitWarning(want)
			expectNothing(t, pull)
		})
	}
}

func TestLimitsAreExactUnderEncryption(t *testing.T) {
	pairs := newKeys()
	for _, limit := range []int{10, 3 * trustedBytes} {
		o := newRole("PULL", "CURVE", true, pairs).options()
		o.MaxMessageBytes = limit
		pull, push := joined(t, "PULL", o, "PUSH", newRole("PUSH", "CURVE", false, pairs).options())
		must(t, push.send(payload("0", limit-1)))
		expectFilled(t, pull, 1, limit-1)
		must(t, push.send(payload("1", limit)))
		pull.awaitWarning("a message of more than")
	}
}

func TestSubscriptionsAreLimited(t *testing.T) {
	pub, sub := joined(t, "PUB", Options{}, "SUB", Options{})
	wantError(t, sub.Socket.(*Sub).Subscribe(strings.Repeat("x", maxPrefixBytes+1)), "the limit is 4096")
	for i := range maxSubscriptionBytes / maxPrefixBytes {
		sub.subscribe(string(rune(i)) + strings.Repeat("x", maxPrefixBytes-4))
	}
	pub.awaitWarning("subscriptions take more than")
}

// script is a connection whose peer has sent everything already.
type script struct {
	net.Conn
	in  io.Reader
	mu  sync.Mutex
	out bytes.Buffer
}

func (s *script) Read(p []byte) (int, error)  { return s.in.Read(p) }
func (s *script) SetDeadline(time.Time) error { return nil }
func (s *script) RemoteAddr() net.Addr        { return nil }

func (s *script) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.out.Write(p)
}

// receiveAll returns each message with its frames joined, or "skipped", until the connection fails.
func receiveAll(conn net.Conn, socketType string, o Options) (got []string, err error) {
	c, err := Handshake(conn, socketType, o)
	for err == nil {
		var frames [][]byte
		frames, err = c.Receive()
		if errors.Is(err, ErrSkipped) {
			got = append(got, "skipped")
			err = nil
		} else if err == nil {
			got = append(got, string(bytes.Join(frames, nil)))
		}
	}
	return got, err
}

func TestAConnSkipsInvalidMessages(t *testing.T) {
	ping := command("\x04PING\x00\x00")
	conn := &script{in: strings.NewReader(hello("REQ") + "\x01\x00" + ping + "\x00\x02ok" + "\x00\x02no" +
		"\x01\x00\x01\x05large" + ping + "\x00\x01x" + command("\x06FUTURE") + "\x01\x00\x00\x04last")}
	got, err := receiveAll(conn, "REP", Options{MaxMessageBytes: 4})
	if want := []string{"ok", "skipped", "skipped", "last"}; !slices.Equal(got, want) || !errors.Is(err, io.EOF) {
		t.Errorf("got %q, %v; want %q, EOF", got, err, want)
	}
	if got := conn.out.String(); got != hello("REP")+command("\x04PONG") {
		t.Errorf("sent %q", got)
	}
}

func TestAHeaderAloneAllocatesLittle(t *testing.T) {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	conn := &script{in: strings.NewReader(hello("PUSH") + "\x02\x00\x00\x00\x00\x04\x00\x00\x00")} // 64 MiB
	_, err := receiveAll(conn, "PULL", Options{})
	runtime.ReadMemStats(&after)
	if allocated := after.TotalAlloc - before.TotalAlloc; !errors.Is(err, io.ErrUnexpectedEOF) || allocated > 8<<20 {
		t.Errorf("got %v after allocating %d bytes", err, allocated)
	}
}

func FuzzNoInputPanicsOrPassesTheLimits(f *testing.F) {
	const limit = 8
	mechanisms := []Options{
		{MaxMessageBytes: limit},
		{MaxMessageBytes: limit, Security: PlainClient("a", "b")},
		{MaxMessageBytes: limit, Security: PlainServer(), Authorize: func(Peer) error { return nil }},
		{MaxMessageBytes: limit, Security: CurveServer(strings.Repeat("HelloWorld", 4))},
	}
	f.Add(hello("REQ") + "\x01\x00\x00\x01x" + command("\x04PING\x00\x00") + "\x01\x00\x00\x09too large")
	f.Add(greeting(1, "PLAIN") + command("\x07WELCOME") + ready("REQ") + "\x01\x00\x00\x00")
	f.Add(greeting(1, "PLAIN") + command("\x05HELLO\x01a\x01b") + command("\x08INITIATE"))
	f.Add(greeting(1, "CURVE") + command("\x05HELLO\x01\x00"+strings.Repeat("\x09", 192)))
	f.Fuzz(func(t *testing.T, input string) {
		for _, o := range mechanisms {
			got, _ := receiveAll(&script{in: strings.NewReader(input)}, "REP", o)
			if slices.ContainsFunc(got, func(m string) bool { return len(m) > limit }) {
				t.Errorf("got %q", got)
			}
		}
	})
}
