package zmq

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// patience only keeps a failing test from hanging.
const patience = time.Minute

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func bounded(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	return ctx
}

func texts(parts ...string) [][]byte {
	var frames [][]byte
	for _, part := range parts {
		frames = append(frames, []byte(part))
	}
	return frames
}

func equal(a, b [][]byte) bool { return slices.EqualFunc(a, b, bytes.Equal) }

// socketPath returns a path that is short enough for a Unix socket on every system.
func socketPath(t testing.TB) string {
	dir, err := os.MkdirTemp("/tmp", "zmq")
	must(t, err)
	t.Cleanup(func() { must(t, os.RemoveAll(dir)) })
	return filepath.Join(dir, "socket")
}

// node is one of our sockets, of any type, with a view of its connections and its log.
type node struct {
	Socket
	t    testing.TB
	core *socket

	pattern           // the socket's own, which node passes each call on to
	connections, ends int
	changed           event
	warnings          chan string
}

func newNode(t testing.TB, k kind, o Options) *node {
	t.Helper()
	n := &node{t: t, warnings: make(chan string, 1000)}
	o.Logger = slog.New(slog.NewTextHandler(n, nil))
	if o.ReconnectInterval == 0 {
		o.ReconnectInterval = 2 * time.Millisecond
	}
	var err error
	switch k {
	case "REQ":
		n.Socket, err = NewReq(o)
	case "REP":
		n.Socket, err = NewRep(o)
	case "DEALER":
		n.Socket, err = NewDealer(o)
	case "ROUTER":
		n.Socket, err = NewRouter(o)
	case "PUB":
		n.Socket, err = NewPub(o)
	case "XPUB":
		n.Socket, err = NewXPub(o)
	case "SUB":
		n.Socket, err = NewSub(o)
	case "XSUB":
		n.Socket, err = NewXSub(o)
	case "PUSH":
		n.Socket, err = NewPush(o)
	case "PULL":
		n.Socket, err = NewPull(o)
	case "PAIR":
		n.Socket, err = NewPair(o)
	}
	must(t, err)
	n.core = n.Socket.(interface{ base() *socket }).base()
	n.pattern = n.core.pattern
	n.core.pattern = n
	t.Cleanup(func() {
		n.core.options.Linger = -1
		_ = n.Close() // tests that care have closed it
	})
	return n
}

func (s *socket) base() *socket { return s }

func (n *node) Write(line []byte) (int, error) {
	select {
	case n.warnings <- string(line):
	default:
	}
	return len(line), nil
}

func (n *node) connectedLocked(p *pipe, identity string) error {
	n.connections++
	n.changed.fire()
	return n.pattern.connectedLocked(p, identity)
}

func (n *node) receivedLocked(p *pipe, frames [][]byte) error {
	n.changed.fire()
	return n.pattern.receivedLocked(p, frames)
}

func (n *node) disconnectedLocked(p *pipe) {
	n.ends++
	n.changed.fire()
	n.pattern.disconnectedLocked(p)
}

// await waits for a condition that changes with the connections or the incoming messages.
func (n *node) await(what string, holdsLocked func() bool) {
	n.t.Helper()
	ctx := bounded(n.t)
	n.core.mu.Lock()
	defer n.core.mu.Unlock()
	for !holdsLocked() {
		if ctx.Err() != nil {
			n.t.Fatalf("a %s socket waited in vain for %s", n.core.kind, what)
		}
		n.core.waitLocked(ctx, &n.changed)
	}
}

func (n *node) awaitPeers(connections, ends int) {
	n.t.Helper()
	n.await("its peers", func() bool { return n.connections >= connections && n.ends >= ends })
}

func (n *node) awaitWarning(part string) {
	n.t.Helper()
	for ctx := bounded(n.t); ; {
		select {
		case line := <-n.warnings:
			if strings.Contains(line, part) {
				return
			}
			n.t.Log(line)
		case <-ctx.Done():
			n.t.Fatalf("no warning has %q", part)
		}
	}
}

func (n *node) bind(endpoint string) string {
	n.t.Helper()
	bound, err := n.Bind(endpoint)
	must(n.t, err)
	return bound
}

func (n *node) connect(endpoint string) { must(n.t, n.Connect(endpoint)) }
func (n *node) close()                  { must(n.t, n.Close()) }

func (n *node) send(frames [][]byte) error {
	return n.Socket.(sender).Send(bounded(n.t), frames...)
}

func (n *node) receive(timeout time.Duration) ([][]byte, error) {
	ctx, cancel := context.WithTimeout(n.t.Context(), timeout)
	defer cancel()
	return n.Socket.(receiver).Receive(ctx)
}

func (n *node) subscribe(prefix string) {
	if sub, ok := n.Socket.(*Sub); ok {
		must(n.t, sub.Subscribe(prefix))
	} else {
		must(n.t, n.send(texts("\x01"+prefix)))
	}
}

func (n *node) say(parts ...string) {
	n.t.Helper()
	must(n.t, n.send(texts(parts...)))
}

func (n *node) expect(parts ...string) {
	n.t.Helper()
	frames, err := n.receive(patience)
	if err != nil || !equal(frames, texts(parts...)) {
		n.t.Fatalf("a %s socket received %.80q, %v; want %.80q", n.core.kind, frames, err, parts)
	}
}

const anyPort = "tcp://127.0.0.1:*"

// joined returns a bound socket, and one that is connected to it.
func joined(t *testing.T, bound kind, boundOptions Options, connected kind, connectedOptions Options) (b, c *node) {
	t.Helper()
	b = newNode(t, bound, boundOptions)
	c = newNode(t, connected, connectedOptions)
	c.connect(b.bind(anyPort))
	b.awaitPeers(1, 0)
	c.awaitPeers(1, 0)
	return b, c
}

// together runs functions concurrently, and fails the test with their errors.
func together(t *testing.T, tasks ...func() error) {
	t.Helper()
	errs := make([]error, len(tasks))
	var running sync.WaitGroup
	for i, task := range tasks {
		running.Go(func() { errs[i] = task() })
	}
	running.Wait()
	must(t, errors.Join(errs...))
}

func wantError(t *testing.T, err error, part string) {
	t.Helper()
	if !strings.Contains(fmt.Sprint(err), part) {
		t.Fatalf("got the error %v, want one with %q", err, part)
	}
}
