package zmq

import (
	"errors"
	"net"
	"strings"
	"testing"
	"testing/synctest"
)

func TestHandoverGivesAnIdentityAndItsQueueToTheNewerPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		router, older := inproc(t, "ROUTER", Options{Handover: true}, "DEALER",
			Options{Identity: "same", ReceiveHighWaterMark: 1})
		for _, text := range []string{"read", "being written", "queued"} {
			router.say("same", text)
			synctest.Wait()
		}
		newer := newNode(t, "DEALER", older.core.options)
		newer.connect("inproc://test")
		newer.expect("queued")
		older.expect("read")
		older.expect("being written")

		older.say("still here")
		request, err := router.receive(patience)
		must(t, err)
		must(t, router.send(request))
		older.expect("still here")

		older.close()
		synctest.Wait()
		newer.say("question")
		router.expect("same", "question")
		router.say("same", "answer")
		newer.expect("answer")
	})
}

func TestAVerboseXPubSeesEverySubscription(t *testing.T) {
	for _, seesEachCancel := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			o := Options{Verbose: true, VerboseUnsubscribe: seesEachCancel}
			xpub, first := inproc(t, "XPUB", o, "XSUB", Options{Verbose: true})
			second := newNode(t, "SUB", first.core.options)
			second.connect("inproc://test")
			for _, sub := range []*node{first, first, second} {
				sub.subscribe("a")
				xpub.expect("\x01a")
			}
			first.close()
			if seesEachCancel {
				xpub.expect("\x00a")
			}
			expectNothing(t, xpub)
			second.close()
			xpub.expect("\x00a")
		})
	}
}

func TestImmediateSkipsAnAbsentPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pull, push := inproc(t, "PULL", Options{}, "PUSH", Options{Immediate: true})
		push.connect("inproc://nobody")
		for range 4 {
			push.say("job")
			pull.expect("job")
		}
		pull.close()
		synctest.Wait()
		if count := fill(t, push, 1); count != 0 {
			t.Errorf("queued %d messages without a peer", count)
		}
		push.close()
	})
}

func TestDisconnectDeliversOrCountsWhatIsQueued(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leaving, push := inproc(t, "PULL", Options{ReceiveHighWaterMark: 2}, "PUSH", Options{SendHighWaterMark: 5})
		count := fill(t, push, batchBytes)
		push.connect("inproc://nobody")
		push.say("stranded")
		wantError(t, push.core.Disconnect("inproc://nobody"), "discarded 1 unsent messages")

		disconnected := make(chan error)
		go func() { disconnected <- push.core.Disconnect("inproc://test") }()
		synctest.Wait()
		sent := make(chan error)
		go func() { sent <- push.send(texts("later")) }()
		expectFilled(t, leaving, count, batchBytes)
		must(t, <-disconnected)
		expectNothing(t, leaving)
		leaving.await("no reconnection", func() bool { return leaving.connections == 1 && leaving.ends == 1 })

		push.connect("inproc://test")
		must(t, <-sent)
		leaving.expect("later")
		push.close()
	})
}

func TestUnbindFreesTheAddressAndKeepsWhatWasReceived(t *testing.T) {
	for _, endpoint := range []string{anyPort, "ipc://" + socketPath(t), "inproc://test"} {
		o := Options{Context: new(Context), ReceiveHighWaterMark: 1}
		pull := newNode(t, "PULL", o)
		push := newNode(t, "PUSH", o)
		bound := pull.bind(endpoint)
		push.connect(bound)
		push.say("before")
		pull.await("the message", func() bool { return pull.core.waiting.length > 0 })

		wrongCall := pull.core.Disconnect(bound)
		must(t, pull.core.Unbind(bound))
		for _, err := range []error{wrongCall, pull.core.Unbind(bound)} {
			if !errors.Is(err, ErrUnknownEndpoint) {
				t.Errorf("got %v, want ErrUnknownEndpoint", err)
			}
		}
		pull.bind(bound)
		push.awaitPeers(2, 1)
		push.say("after")
		pull.expect("before")
		pull.expect("after")
	}
}

func TestTryReceiveTakesOnlyWhatIsWaiting(t *testing.T) {
	senders := map[kind]kind{
		"PULL": "PUSH", "PAIR": "PAIR", "DEALER": "DEALER", "ROUTER": "DEALER", "REP": "REQ", "REQ": "REP",
		"SUB": "PUB", "XSUB": "PUB", "XPUB": "XSUB",
	}
	for k, senderKind := range senders {
		synctest.Test(t, func(t *testing.T) {
			to, from := inproc(t, k, Options{}, senderKind, Options{})
			switch senderKind {
			case "PUB":
				to.subscribe("")
			case "REP":
				to.say("question")
				from.expect("question")
			}
			synctest.Wait()
			try := to.Socket.(interface{ TryReceive() ([][]byte, error) }).TryReceive
			if _, err := try(); !errors.Is(err, ErrNoMessage) {
				t.Errorf("%s: got %v, want ErrNoMessage", k, err)
			}
			from.say("here")
			synctest.Wait()
			if got, err := try(); err != nil || string(got[len(got)-1]) != "here" {
				t.Errorf("%s: got %q, %v", k, got, err)
			}
		})
	}
}

func TestIPv4OnlyBindsNoIPv6Address(t *testing.T) {
	pull := newNode(t, "PULL", Options{IPv4Only: true})
	for _, host := range []string{"*", "0.0.0.0"} {
		if bound := pull.bind("tcp://" + net.JoinHostPort(host, "*")); !strings.HasPrefix(bound, "tcp://0.0.0.0:") {
			t.Errorf("bound %s", bound)
		}
	}
	_, err := pull.Bind("tcp://[::1]:*")
	wantError(t, err, "IPv4Only")
}

func TestAnOlderPeerIsPingedOnRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := Options{HeartbeatInterval: beat, HeartbeatOlderPeers: true}
		pull, output := rawPeer(t, "PULL", o, greeting(0, "NULL")+ready("PUSH"))
		pull.awaitWarning("the heartbeat failed")
		if got := <-output; !strings.Contains(got, "PING") {
			t.Errorf("sent %q", got)
		}
	})
}
