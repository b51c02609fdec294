//go:build servers && linux

package zmq

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"
)

// findPyzmq returns the Python in which .ci/install sinks installs pyzmq.
func findPyzmq(t *testing.T) string {
	cache, err := os.UserCacheDir()
	must(t, err)
	python := filepath.Join(cache, "weir", "senders", "bin", "python")
	if err := exec.Command(python, "-c", "import zmq").Run(); err != nil && os.Getenv("CI") != "true" {
		t.Skipf("left out: pyzmq is missing (make sinks-servers): %v", err)
	}
	return python
}

// startLibzmq starts the program that has libzmq's sockets.
func startLibzmq(t *testing.T) library { return startPyzmq(t, findPyzmq(t)) }

func startPyzmq(t *testing.T, python string) library {
	path := socketPath(t)
	cmd := exec.Command(python, "testdata/libzmq.py", path)
	cmd.Stderr = os.Stderr
	_, err := cmd.StdinPipe()
	must(t, err)
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	t.Cleanup(func() {
		must(t, cmd.Process.Kill())
		_ = cmd.Wait() // it was killed
	})
	version, err := bufio.NewReader(out).ReadString('\n')
	must(t, err)
	t.Log("libzmq", version)

	return func(t *testing.T, r role) party {
		conn, err := net.Dial("unix", path)
		must(t, err)
		t.Cleanup(func() { must(t, conn.Close()) })
		f := &foreign{t: t, process: cmd.Process, calls: json.NewEncoder(conn), answers: json.NewDecoder(conn)}
		must(t, f.calls.Encode(r))
		return f
	}
}

// foreign is a socket of libzmq.
type foreign struct {
	t       *testing.T
	process *os.Process
	calls   *json.Encoder
	answers *json.Decoder
}

func (f *foreign) call(result any, call ...any) error {
	if err := f.calls.Encode(call); err != nil {
		return err
	}
	answer := struct {
		Result any
		Error  string
	}{Result: result}
	if err := f.answers.Decode(&answer); err != nil {
		return err
	}
	if answer.Error != "" {
		return errors.New(answer.Error)
	}
	return nil
}

func (f *foreign) do(call ...any) {
	f.t.Helper()
	must(f.t, f.call(nil, call...))
}

func (f *foreign) bind(endpoint string) (bound string) {
	must(f.t, f.call(&bound, "bind", endpoint))
	return bound
}

func (f *foreign) connect(endpoint string)    { f.do("connect", endpoint) }
func (f *foreign) subscribe(prefix string)    { f.do("subscribe", prefix) }
func (f *foreign) close()                     { f.do("close") }
func (f *foreign) send(frames [][]byte) error { return f.call(nil, "send", frames) }

func (f *foreign) receive(timeout time.Duration) (frames [][]byte, err error) {
	err = f.call(&frames, "receive", timeout.Milliseconds())
	if err == nil && frames == nil {
		return nil, context.DeadlineExceeded
	}
	return frames, err
}

func (f *foreign) awaitPeers(connections, ends int) {
	f.do("await_event", "HANDSHAKE_SUCCEEDED", connections)
	f.do("await_event", "DISCONNECTED", ends)
}

func TestLibzmqMatrix(t *testing.T) {
	libzmq := startLibzmq(t)
	eachPair(t, func(t *testing.T, hub, spoke kind) {
		for _, mechanism := range []string{"NULL", "PLAIN", "CURVE"} {
			for _, hubIsOurs := range []bool{true, false} {
				for _, hubBinds := range []bool{true, false} {
					s := star{hub, spoke, libzmq, ours, mechanism, hubBinds, ownAddress}
					if hubIsOurs {
						s.hubLibrary, s.spokeLibrary = ours, libzmq
					}
					t.Run(fmt.Sprintf("%s/ours=%t/binds=%t", mechanism, hubIsOurs, hubBinds), s.run)
				}
			}
		}
	})
}

func TestLibzmqOverIPC(t *testing.T) {
	libzmq := startLibzmq(t)
	for _, hubBinds := range []bool{true, false} {
		star{"DEALER", "REP", ours, libzmq, "CURVE", hubBinds, func() string { return "ipc://" + socketPath(t) }}.run(t)
	}
}

func TestLibzmqRefusesAndIsRefused(t *testing.T) {
	libzmq := startLibzmq(t)
	for _, mechanism := range []string{"PLAIN", "CURVE"} {
		pairs := newKeys()
		server := newRole("PULL", mechanism, true, pairs)
		stranger := newRole("PUSH", mechanism, false, pairs)
		stranger.Password = "guess"
		stranger.Keys.ClientPublic, stranger.Keys.ClientSecret = NewCurveKeys()

		theirClient := libzmq(t, stranger).(*foreign)
		theirClient.connect(ours(t, server).bind(anyPort))
		// Its PLAIN client knows only its own server's spelling of ERROR, and takes the RFC's for a protocol error.
		failure := map[string]string{"PLAIN": "HANDSHAKE_FAILED_PROTOCOL", "CURVE": "HANDSHAKE_FAILED_AUTH"}
		theirClient.do("await_event", failure[mechanism], 1)

		ourClient := newNode(t, "PUSH", stranger.options())
		ourClient.connect(libzmq(t, server).bind(anyPort))
		ourClient.awaitWarning("refused the connection: not authorized")
	}
}

// libzmq's PINGs, which may fall between a message's frames, are not messages. Ours do not upset libzmq.
func TestLibzmqHeartbeats(t *testing.T) {
	libzmq := startLibzmq(t)
	for _, mechanism := range []string{"NULL", "CURVE"} {
		pairs := newKeys()
		o := newRole("PAIR", mechanism, true, pairs).options()
		o.HeartbeatInterval = time.Millisecond
		o.HeartbeatTimeout = patience
		hub := newNode(t, "PAIR", o)
		spoke := libzmq(t, newRole("PAIR", mechanism, false, pairs)).(*foreign)
		spoke.do("set", "heartbeat_ivl", 1)
		spoke.do("set", "heartbeat_timeout", patience.Milliseconds())
		spoke.connect(hub.bind(anyPort))
		for round := range 10 {
			exchange(t, fmt.Sprint(round), member{hub, "PAIR", "hub"}, []member{{spoke, "PAIR", "spoke"}})
		}
		hub.await("only one connection", func() bool { return hub.connections == 1 && hub.ends == 0 })
	}
}

func TestLibzmqSubscriptionsAreSeenAndCanceled(t *testing.T) {
	libzmq := startLibzmq(t)
	for _, mechanism := range []string{"NULL", "CURVE"} {
		pairs := newKeys()
		xpub := ours(t, newRole("XPUB", mechanism, true, pairs)).(*node)
		theirSub := libzmq(t, newRole("SUB", mechanism, false, pairs)).(*foreign)
		theirSub.connect(xpub.bind(anyPort))
		theirSub.subscribe("a")
		xpub.expect("\x01a")
		theirSub.do("unsubscribe", "a")
		xpub.expect("\x00a")

		theirXPub := libzmq(t, newRole("XPUB", mechanism, true, pairs))
		sub := ours(t, newRole("SUB", mechanism, false, pairs)).(*node)
		sub.connect(theirXPub.bind(anyPort))
		sub.awaitPeers(1, 0)
		sub.subscribe("b")
		must(t, sub.Socket.(*Sub).Unsubscribe("b"))
		for _, want := range []string{"\x01b", "\x00b"} {
			if got, err := theirXPub.receive(patience); !equal(got, texts(want)) {
				t.Fatalf("%s: libzmq got %q, %v; want %q", mechanism, got, err, want)
			}
		}
	}
}

// The receiver is far behind when the sender closes, on either side.
func TestLibzmqGetsAndGivesEverythingBeforeClose(t *testing.T) {
	libzmq := startLibzmq(t)
	for _, libraries := range [][2]library{{ours, libzmq}, {libzmq, ours}} {
		push := libraries[0](t, role{Kind: "PUSH", Mechanism: "NULL"})
		pull := libraries[1](t, role{Kind: "PULL", Mechanism: "NULL"})
		push.connect(pull.bind(anyPort))
		const count = 1500 // more than the receiver's queue holds, and less than both queues
		for i := range count {
			must(t, push.send(payload(fmt.Sprint(i), 2000)))
		}
		var closing func() error
		switch push := push.(type) {
		case *node:
			push.core.options.Linger = patience
			closing = push.Close
		case *foreign:
			closing = func() error { return push.call(nil, "close") }
		}
		together(t, closing, func() error {
			for i := range count {
				if got, err := pull.receive(patience); !equal(got, payload(fmt.Sprint(i), 2000)) {
					return fmt.Errorf("message %d is %.20q, %v", i, got, err)
				}
			}
			return nil
		})
	}
}
