package zmq

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// The tests in a synctest bubble use inproc endpoints, which need no real time.

func inproc(t *testing.T, bound kind, boundOptions Options, connected kind, connectedOptions Options) (b, c *node) {
	boundOptions.Context = new(Context)
	connectedOptions.Context = boundOptions.Context
	b = newNode(t, bound, boundOptions)
	c = newNode(t, connected, connectedOptions)
	c.connect(b.bind("inproc://test"))
	synctest.Wait()
	return b, c
}

// fill sends numbered messages until the socket takes no more, and returns their count.
func fill(t *testing.T, n *node, size int) int {
	for count := range 10_000 {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		err := n.Socket.(sender).Send(ctx, payload(fmt.Sprint(count), size)...)
		cancel()
		if errors.Is(err, context.DeadlineExceeded) {
			return count
		}
		must(t, err)
	}
	t.Fatal("the socket never applied backpressure")
	return 0
}

func expectFilled(t *testing.T, n *node, count, size int) {
	t.Helper()
	for i := range count {
		if got, err := n.receive(patience); !equal(got, payload(fmt.Sprint(i), size)) {
			t.Fatalf("message %d is %.20q, %v", i, got, err)
		}
	}
}

func expectNothing(t *testing.T, n *node) {
	t.Helper()
	if got, err := n.receive(time.Second); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("got %.20q, %v; want nothing", got, err)
	}
}

func TestHighWaterMarksApplyBackpressureAndLoseNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pull, push := inproc(t, "PULL", Options{ReceiveHighWaterMark: 3}, "PUSH", Options{SendHighWaterMark: 5})
		count := fill(t, push, batchBytes)
		if want := 3 + 1 + 5; count != want { // one is being written
			t.Errorf("the socket took %d messages, want %d", count, want)
		}
		expectFilled(t, pull, count, batchBytes)
		expectNothing(t, pull)
	})
}

func TestASlowPeerIsSkipped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		push, _ := inproc(t, "PUSH", Options{SendHighWaterMark: 1}, "PULL", Options{ReceiveHighWaterMark: 1})
		fill(t, push, batchBytes)
		fast := newNode(t, "PULL", Options{Context: push.core.options.Context})
		fast.connect("inproc://test")
		for _, text := range []string{"one", "two", "three"} {
			push.say(text)
			fast.expect(text)
		}
	})
}

func TestPeersAreReceivedInTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pull, busy := inproc(t, "PULL", Options{}, "PUSH", Options{})
		for range 100 {
			busy.say("busy")
		}
		synctest.Wait()
		quiet := newNode(t, "PUSH", Options{Context: pull.core.options.Context})
		quiet.connect("inproc://test")
		quiet.say("quiet")
		quiet.close() // a message outlasts its connection
		synctest.Wait()
		pull.expect("busy")
		pull.expect("quiet")
	})
}

func TestMessagesWaitForAPeerThatBindsLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := Options{Context: new(Context), ReconnectInterval: 100 * time.Millisecond}
		push := newNode(t, "PUSH", o)
		push.connect("inproc://late")
		buffer := []byte("first")
		must(t, push.send([][]byte{buffer}))
		copy(buffer, "other") // Send has made a copy
		<-time.After(time.Hour)

		pull := newNode(t, "PULL", o)
		pull.bind("inproc://late")
		bound := time.Now()
		pull.expect("first")
		if waited := time.Since(bound); waited > 125*time.Millisecond {
			t.Errorf("the backoff had grown to %v", waited)
		}
	})
}

func TestCloseLingersAndCountsWhatItDiscards(t *testing.T) {
	for linger, want := range map[time.Duration]time.Duration{0: 5 * time.Second, time.Hour: time.Hour, -1: 0} {
		synctest.Test(t, func(t *testing.T) {
			push := newNode(t, "PUSH", Options{Context: new(Context), Linger: linger, ReconnectInterval: time.Second})
			push.connect("inproc://nobody")
			push.say("one")
			push.say("two")
			began := time.Now()
			wantError(t, push.Close(), "discarded 2 unsent messages")
			if waited := time.Since(began); waited != want {
				t.Errorf("with Linger %v, Close took %v", linger, waited)
			}
		})
	}
}

func TestCloseSendsWhatIsQueued(t *testing.T) {
	pull := newNode(t, "PULL", Options{
		ReceiveHighWaterMark: 10, HeartbeatInterval: time.Millisecond,
		HeartbeatTimeout: patience,
	}) // its PINGs would reset a connection that was simply closed
	push := newNode(t, "PUSH", Options{Linger: patience})
	push.connect(pull.bind(anyPort))
	for i := range 1000 {
		must(t, push.send(payload(fmt.Sprint(i), 10_000)))
	}
	closed := make(chan error)
	go func() { closed <- push.Close() }()
	expectFilled(t, pull, 1000, 10_000)
	must(t, <-closed)
}

// The operating system has every message, but the peer's next PING would destroy those that it has not read.
func TestCloseSaysThatAPeerWasStillReading(t *testing.T) {
	pull, push := joined(t, "PULL", Options{ReceiveHighWaterMark: 1}, "PUSH", Options{Linger: time.Millisecond})
	push.say("unread")
	pull.await("the message", func() bool { return pull.core.waiting.length > 0 })
	wantError(t, push.Close(), "a peer had not read all messages")
}

func TestCloseEndsCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pair := newNode(t, "PAIR", Options{})
		errs := make(chan error, 4)
		go func() { errs <- pair.send(texts("x")) }()
		go func() {
			_, err := pair.receive(patience)
			errs <- err
		}()
		synctest.Wait()
		pair.close()
		pair.close()
		errs <- pair.Connect("tcp://127.0.0.1:1")
		errs <- pair.send(texts("x"))
		for range cap(errs) {
			if err := <-errs; !errors.Is(err, ErrClosed) {
				t.Errorf("got %v, want ErrClosed", err)
			}
		}
	})
}

func TestHeartbeatsKeepIdleAndSlowPeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := Options{HeartbeatInterval: time.Second, SendHighWaterMark: 2, ReceiveHighWaterMark: 2}
		answering, pinging := inproc(t, "PULL", Options{}, "PUSH", o)
		pull, push := inproc(t, "PULL", o, "PUSH", o)
		count := fill(t, push, batchBytes)
		<-time.After(time.Minute)
		expectFilled(t, pull, count, batchBytes)
		for _, n := range []*node{answering, pinging, pull, push} {
			n.await("no end", func() bool { return n.ends == 0 })
		}
	})
}

func TestRequestsAndRepliesAlternate(t *testing.T) {
	rep, req := joined(t, "REP", Options{}, "REQ", Options{})
	_, receiveFirst := req.receive(patience)
	replyFirst := rep.send(texts("x"))
	req.say("question")
	askAgain := req.send(texts("x"))
	rep.expect("question")
	_, receiveAgain := rep.receive(patience)
	for _, err := range []error{receiveFirst, replyFirst, askAgain, receiveAgain} {
		if !errors.Is(err, ErrState) {
			t.Errorf("got %v, want ErrState", err)
		}
	}
	rep.say("answer")
	req.expect("answer")
}

func TestARequestEndsWithItsConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		rep, req := inproc(t, "REP", Options{}, "REQ", Options{})
		req.say("lost")
		rep.expect("lost")
		rep.close()
		if _, err := req.receive(patience); !errors.Is(err, ErrNoReply) {
			t.Fatalf("got %v, want ErrNoReply", err)
		}
		req.say("again")
		rep = newNode(t, "REP", rep.core.options)
		rep.bind("inproc://test")
		rep.expect("again")

		req.close()
		synctest.Wait()
		rep.say("too late")
		rep.awaitWarning("discarded a reply")
	})
}

func TestARequestTakesOneReplyFromItsOwnPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		req, asked := inproc(t, "REQ", Options{Identity: "me"}, "ROUTER", Options{})
		other := newNode(t, "ROUTER", Options{Context: req.core.options.Context})
		other.connect("inproc://test")
		synctest.Wait()
		req.say("question")
		asked.expect("me", "", "question")
		other.say("me", "", "forged")
		asked.say("me", "no envelope")
		synctest.Wait()
		asked.say("me", "", "answer")
		asked.say("me", "", "second answer")
		req.expect("answer")
		synctest.Wait()
		req.say("next")
		expectNothing(t, req)
	})
}

func TestARouterSaysWhatItCannotRoute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		router, _ := inproc(t, "ROUTER", Options{SendHighWaterMark: 1}, "DEALER",
			Options{Identity: "slow", ReceiveHighWaterMark: 1})
		wantError(t, router.send(texts("nobody", "x")), `no peer has the identity "nobody"`)
		for range 3 {
			router.say("slow", "x")
			synctest.Wait()
		}
		if err := router.send(texts("slow", "x")); !errors.Is(err, ErrUnroutable) {
			t.Errorf("got %v, want ErrUnroutable", err)
		}
	})
}

// The newcomer is turned away before the handshake ends, so it keeps its messages for later.
func TestASecondPairOrIdentityWaitsForTheFirst(t *testing.T) {
	for hubKind, spokeKind := range map[kind]kind{"PAIR": "PAIR", "ROUTER": "DEALER"} {
		synctest.Test(t, func(t *testing.T) {
			hub, first := inproc(t, hubKind, Options{}, spokeKind, Options{Identity: "same"})
			second := newNode(t, spokeKind, first.core.options)
			second.connect("inproc://test")
			second.say("patient")
			expectNothing(t, hub)
			first.close()
			if got, err := hub.receive(patience); err != nil || string(got[len(got)-1]) != "patient" {
				t.Errorf("%s: got %q, %v", hubKind, got, err)
			}
		})
	}
}

func TestPeersBeyondTheLimitWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pull, first := inproc(t, "PULL", Options{MaxPeers: 1}, "PUSH", Options{})
		second := newNode(t, "PUSH", first.core.options)
		second.connect("inproc://test")
		second.say("second")
		expectNothing(t, pull)
		pull.awaitWarning("MaxPeers")
		first.say("first")
		first.close()
		pull.expect("first")
		pull.expect("second")
	})
}

func TestSubscriptionsAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		xpub, first := inproc(t, "XPUB", Options{}, "SUB", Options{})
		second := newNode(t, "SUB", first.core.options)
		second.connect("inproc://test")
		first.subscribe("a")
		first.subscribe("a")
		second.subscribe("a")
		xpub.expect("\x01a")

		must(t, first.Socket.(*Sub).Unsubscribe("a"))
		synctest.Wait()
		xpub.say("b")
		xpub.say("a1")
		xpub.say("a2")
		first.expect("a1")
		must(t, first.Socket.(*Sub).Unsubscribe("a"))
		expectNothing(t, first)
		expectNothing(t, xpub)

		second.close()
		xpub.expect("\x00a")
	})
}

func TestASlowSubscriberMissesMessagesAndDelaysNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pub, slow := inproc(t, "PUB", Options{SendHighWaterMark: 2}, "SUB", Options{ReceiveHighWaterMark: 2})
		fast := newNode(t, "SUB", slow.core.options)
		fast.connect("inproc://test")
		slow.subscribe("")
		fast.subscribe("")
		synctest.Wait()
		for i := range 20 {
			must(t, pub.send(payload(fmt.Sprint(i), 1)))
			if got, err := fast.receive(patience); !equal(got, payload(fmt.Sprint(i), 1)) {
				t.Fatalf("got %q, %v", got, err)
			}
			synctest.Wait()
		}
		expectFilled(t, slow, 2+1+2, 1)
		expectNothing(t, slow)
	})
}

func TestARefusedClientIsToldAndStops(t *testing.T) {
	pairs := newKeys()
	for _, mechanism := range []string{"NULL", "PLAIN", "CURVE"} {
		synctest.Test(t, func(t *testing.T) {
			asked := 0
			o := newRole("PULL", mechanism, true, pairs).options()
			o.Authorize = func(Peer) error {
				asked++
				return errors.New("a private reason")
			}
			pull, push := inproc(t, "PULL", o, "PUSH", newRole("PUSH", mechanism, false, pairs).options())
			pull.awaitWarning("a private reason")
			expectNothing(t, pull)
			err := push.send(texts("x"))
			if !errors.Is(err, ErrRefused) || strings.Contains(err.Error(), "private") || asked != 1 {
				t.Errorf("%s: got %v after %d attempts", mechanism, err, asked)
			}
		})
	}
}

func TestMismatchesAreExplained(t *testing.T) {
	pairs := newKeys()
	server := Options{Security: CurveServer(pairs.ServerSecret)}
	for want, c := range map[string]struct {
		kind     kind
		security Security
	}{
		"security mechanism is":  {"PUSH", Security{}},
		"both sides are CURVE":   {"PUSH", server.Security},
		"for another server key": {"PUSH", CurveClient(pairs.ClientPublic, pairs.ClientSecret)},
		"talks only to [PUSH]":   {"PUB", CurveClient(pairs.ServerPublic, pairs.ClientSecret)},
	} {
		synctest.Test(t, func(t *testing.T) {
			pull, _ := inproc(t, "PULL", server, c.kind, Options{Security: c.security})
			pull.awaitWarning(want)
			pull.await("no connection", func() bool { return pull.connections == 0 })
		})
	}
}

func TestInvalidOptionsAndEndpoints(t *testing.T) {
	public, secret := NewCurveKeys()
	for want, o := range map[string]Options{
		"MaxFrames is -1":           {MaxFrames: -1},
		"needs a HeartbeatInterval": {HeartbeatTimeout: time.Second},
		"must be longer":            {HeartbeatInterval: time.Second, HeartbeatTimeout: time.Second},
		"zero byte":                 {Identity: "\x00a"},
		"needs Authorize":           {Security: PlainServer()},
		"at most 255":               {Security: PlainClient(strings.Repeat("a", 256), "")},
		"has 39 characters":         {Security: CurveServer(secret[1:])},
		"character 1 is not Z85":    {Security: CurveClient("~"+public[1:], secret)},
		"never calls Authorize":     {Security: CurveClient(public, secret), Authorize: func(Peer) error { return nil }},
	} {
		_, err := NewPush(o)
		wantError(t, err, want)
	}
	push := newNode(t, "PUSH", Options{Security: CurveServer("\uFEFF" + secret + "\r\n")})
	for endpoint, want := range map[string]string{
		"localhost:5555":    "an endpoint is",
		"udp://a:1":         "an endpoint is",
		"tcp://localhost":   "tcp://HOST:PORT",
		"tcp://a:65536":     "up to 65535",
		"tcp://*:5555":      "only Bind",
		"inproc://anywhere": "Options.Context",
	} {
		wantError(t, push.Connect(endpoint), want)
	}
	wantError(t, push.send(nil), "at least one frame")
}

func TestBindReplacesOnlyAnAbandonedSocketFile(t *testing.T) {
	path := socketPath(t)
	pull := newNode(t, "PULL", Options{})
	must(t, os.WriteFile(path, []byte("precious"), 0o600))
	_, err := pull.Bind("ipc://" + path)
	wantError(t, err, "in use")
	must(t, os.Remove(path))

	l, err := net.ListenUnix("unix", &net.UnixAddr{Name: path})
	must(t, err)
	_, err = pull.Bind("ipc://" + path)
	wantError(t, err, "in use")

	l.SetUnlinkOnClose(false)
	must(t, l.Close())
	pull.bind("ipc://" + path)
}

func TestAQueuedRequestFailsWhenItsClientIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		queued := make(chan struct{})
		refuse := func(Peer) error {
			<-queued
			return errors.New("unknown")
		}
		_, client := inproc(t, "REP", Options{Authorize: refuse}, "REQ", Options{})
		client.say("question")
		close(queued)
		if _, err := client.receive(patience); !errors.Is(err, ErrRefused) {
			t.Errorf("got %v, want ErrRefused", err)
		}
		if err := client.send(texts("again")); !errors.Is(err, ErrRefused) {
			t.Errorf("the request is still pending: %v", err)
		}
	})
}

func TestAFailedHandshakeIsRetriedWithBackoff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := Options{Security: PlainClient("a", "b"), ReconnectInterval: time.Second}
		_, push := inproc(t, "PULL", Options{}, "PUSH", o)
		<-time.After(time.Minute)
		if attempts := len(push.warnings); attempts == 0 || attempts > 6 {
			t.Errorf("%d attempts in a minute", attempts)
		}
	})
}

func TestALossBeforeTheLastSendIsLoggedAndDoesNotFailClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pull, push := inproc(t, "PULL", Options{ReceiveHighWaterMark: 1}, "PUSH", Options{HeartbeatInterval: time.Second})
		push.say("unconfirmed")
		push.awaitWarning("messages in transit may be lost")
		pull.expect("unconfirmed")
		push.say("last")
		pull.expect("last")
		push.close()
	})
}

// The peer's orderly end is still unread when the message is written, as it is when the two cross on a network.
func TestCloseReportsAMessageThatCrossedThePeersClose(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("left out: only Linux shows the unacknowledged bytes")
	}
	pair := newNode(t, "PAIR", Options{ReceiveHighWaterMark: 1, Linger: patience})
	conn, err := net.Dial("tcp", strings.TrimPrefix(pair.bind(anyPort), "tcp://"))
	must(t, err)
	peer, err := Handshake(conn, "PAIR", Options{})
	must(t, err)
	must(t, peer.Send([]byte("this fills the queue")))
	pair.await("the message", func() bool { return pair.core.waiting.length > 0 })
	must(t, conn.Close())
	pair.say("too late")
	<-time.After(pause) // a message that is still queued would be counted anyway
	wantError(t, pair.Close(), "messages")
}
