package httpsource

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"runtime"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/sources"
	"github.com/weir-agent/weir/wab"
)

// hang only catches a test that would never end.
const hang = 3 * time.Minute

// pollAtOnce moves each connection to one of two pollers with its first ordinary request.
func pollAtOnce(s *Source) {
	s.pollers.after, s.pollers.from = 0, 0
	s.pollers.all = nil
	for range 2 {
		s.pollers.all = append(s.pollers.all, &poller{handler: s, stopping: s.stopping, maxIdle: hang})
	}
}

func pollNever(s *Source) { s.pollers.all = nil }

// site is a running source on a real log, whose clients write bytes.
type site struct {
	t     *testing.T
	src   *Source
	disk  *vfstest.Injector
	shard *wab.Shard
	// stop begins a graceful stop, and stopped waits for its end.
	stop, stopped func()
}

// siteOptions describes a site. Without Listen, it has a Unix socket.
type siteOptions struct {
	Options
	isOTLP bool
	admit  func(bytes int64) bool
}

func openSite(t *testing.T, o siteOptions, adjust func(*Source)) *site {
	t.Helper()
	e := &site{t: t, disk: vfstest.NewInjector(vfstest.NewDisk())}
	log, err := wab.Open("", wab.Options{FS: e.disk, SegmentBytes: 1 << 20, Admit: o.admit})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { log.Close() }) // the disk is in memory
	e.shard = log.Writable()[0]
	o.Route = func(path string) sources.Log {
		switch path {
		case "/unrouted", "/v1/metrics":
			return nil
		case "/panic":
			panic(http.ErrAbortHandler)
		}
		return e.shard
	}
	if o.Listen == "" {
		o.Listen = filepath.Join(t.TempDir(), "s")
	}
	if o.isOTLP {
		e.src, err = NewOTLP(OTLPOptions{Listen: []string{o.Listen}, Server: o.Options}, nil)
	} else {
		e.src, err = New(o.Options, nil)
	}
	if err != nil {
		t.Fatal(err)
	}
	adjust(e.src)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- e.src.Run(ctx) }()
	e.stop = cancel
	e.stopped = sync.OnceFunc(func() {
		if err := <-ended; err != nil {
			t.Errorf("Run: %v", err)
		}
	})
	t.Cleanup(e.stopped)
	return e
}

func (e *site) await(what string, isDone func() bool) {
	e.t.Helper()
	for began := time.Now(); !isDone(); runtime.Gosched() {
		if time.Since(began) > hang {
			e.t.Fatal("waited in vain until", what)
		}
	}
}

// polled returns how many connections the pollers have, and how many requests they have answered.
func (e *site) polled() (conns, requests int) {
	for _, p := range e.src.pollers.all {
		p.mu.Lock()
		conns += len(p.conns)
		p.mu.Unlock()
		requests += int(p.requests.Load())
	}
	return conns, requests
}

func (e *site) awaitPolled(want int) {
	e.t.Helper()
	e.await(fmt.Sprint("the pollers have ", want, " connections"), func() bool {
		conns, _ := e.polled()
		return conns == want
	})
}

// records returns the records that are on stable storage.
func (e *site) records() (all []string) {
	e.t.Helper()
	reader := e.shard.NewReader(wab.Position{})
	defer reader.Close()
	for {
		records, err := reader.Next(nil, 1000, 1<<20, wab.Position{})
		if err != nil {
			e.t.Fatal(err)
		}
		if len(records) == 0 {
			return all
		}
		for _, r := range records {
			all = append(all, string(r.Payload))
		}
	}
}

// holdSyncs makes each sync of the first segment wait for the gate, and then return failure.
func (e *site) holdSyncs(failure error) *vfstest.Gate {
	gate := vfstest.NewGate()
	e.disk.Add(vfstest.Fault{
		Kinds: vfstest.SyncData, Name: "shard_00/seg_00000001-*", Sticky: true, Gate: gate, Err: failure,
	})
	e.t.Cleanup(gate.Release)
	return gate
}

type sender struct {
	net.Conn
	t  *testing.T
	in *bufio.Reader
}

func (e *site) dial() *sender {
	e.t.Helper()
	conn, err := net.Dial(e.src.Addr().Network(), e.src.Addr().String())
	if err != nil {
		e.t.Fatal(err)
	}
	e.t.Cleanup(func() { conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(hang))
	return &sender{Conn: conn, t: e.t, in: bufio.NewReader(conn)}
}

// dialPolled returns n senders whose connections a poller has.
func (e *site) dialPolled(n int) (all []*sender) {
	e.t.Helper()
	for range n {
		s := e.dial()
		s.send(post("/", "first"))
		s.want(http.StatusOK)
		all = append(all, s)
	}
	e.awaitPolled(n)
	return all
}

func post(target, body string, headers ...string) string {
	head := fmt.Sprintf("POST %s HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n", target, len(body))
	for _, line := range headers {
		head += line + "\r\n"
	}
	return head + "\r\n" + body
}

// send ignores a closed connection, which shows in the response.
func (s *sender) send(text string) { _, _ = io.WriteString(s, text) }

// status returns that of the next response, or 0 if the connection has ended.
func (s *sender) status() int {
	response, err := http.ReadResponse(s.in, nil)
	if err != nil {
		return 0
	}
	_, _ = io.Copy(io.Discard, response.Body)
	return response.StatusCode
}

func (s *sender) want(status int) {
	s.t.Helper()
	if got := s.status(); got != status {
		s.t.Fatalf("got the status %d, want %d", got, status)
	}
}

// queued returns the bytes that wait in the socket, for unix.SIOCINQ or unix.SIOCOUTQ. On a Unix socket, the second
// is 0 once the source has read everything, or has closed the connection.
func (s *sender) queued(direction uint) (n int) {
	raw, _ := s.Conn.(syscall.Conn).SyscallConn()
	_ = raw.Control(func(fd uintptr) { n, _ = unix.IoctlGetInt(int(fd), direction) })
	return n
}
