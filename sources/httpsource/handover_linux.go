package httpsource

import (
	"net"
	"net/http"
	"runtime"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weir-agent/weir/internal/format/storedhttp"
	"github.com/weir-agent/weir/internal/system/epoll"
)

const (
	// pollAfter is the number of consecutive ordinary requests after which a connection may move to a poller.
	pollAfter = 8
	// pollFrom is the number of concurrent senders from which a poller is used. Fewer share too few syncs.
	pollFrom = 8
	// sendersPerPoller is the number of senders for which one more poller is used, if there are processors for it.
	sendersPerPoller = 32
	// worthwhileRequests is how many requests a poller must serve to pay for the two handovers of a connection. After
	// fewer, the connection waits twice as long for its next turn, up to maxBackoff times.
	worthwhileRequests = 32
	maxBackoff         = 8
	// maxPolledBodyBytes bounds the time for which a request delays the others of its poller.
	maxPolledBodyBytes = 4 << 10
	// maxPolledIdle is how long a poller keeps a connection without a request, at least.
	maxPolledIdle = time.Second
)

// pollers moves connections between net/http and the pollers.
//
//	the connection is with  and                                             it moves to
//	net/http                has stored pollAfter ordinary requests in a     a poller
//	                        row, while pollFrom senders have one under way
//	a poller                sends anything but one whole ordinary request   net/http
//	a poller                sends a request that a check refuses            net/http
//	a poller                is idle, closes, or does not read its response  net/http
//	a poller                the source stops                                net/http
//
// It moves only between two requests, and net/http gets every byte that the poller has not stored.
type pollers struct {
	all []*poller
	// after and from are pollAfter and pollFrom, except in tests.
	after, from int
	// senders counts the connections that are polled, or have an ordinary request under way.
	senders atomic.Int64
	turn    atomic.Uint32
}

func newPollers(s *Source) *pollers {
	p := &pollers{after: pollAfter, from: pollFrom}
	if s.set.CertFile != "" || s.verifier != nil {
		return p
	}
	for range max(1, runtime.GOMAXPROCS(0)/2) {
		p.all = append(p.all, &poller{handler: s, stopping: s.stopping, maxIdle: maxPolledIdle})
	}
	return p
}

// close returns all connections to net/http, each after its response.
func (p *pollers) close() {
	for _, one := range p.all {
		one.close()
	}
}

// isOrdinary reports whether the header of a request allows a poller to serve it. net/http does nothing special for
// such a request, and neither its work nor its response can be large.
func isOrdinary(r *http.Request) bool {
	options := r.Header["Connection"]
	staysOpen := len(options) == 0 || len(options) == 1 && strings.EqualFold(options[0], "keep-alive")
	isSmall := r.ContentLength >= 0 && r.ContentLength <= maxPolledBodyBytes && r.Header["Content-Encoding"] == nil
	isPlainPost := r.Method == http.MethodPost && r.Proto == "HTTP/1.1" && strings.HasPrefix(r.RequestURI, "/")
	return isPlainPost && staysOpen && isSmall && r.Header["Expect"] == nil && !storedhttp.IsBulk(r.URL.Path)
}

// serve serves a request of HTTP/1 through the function that it is given. If the connection then moves to a poller,
// serve returns only when it is back.
func (p *pollers) serve(
	c *connection, w http.ResponseWriter, r *http.Request,
	serve func(http.ResponseWriter, *http.Request) (isStored bool),
) {
	if len(p.all) == 0 {
		serve(w, r)
		return
	}
	streak := c.streak
	c.streak = 0
	if !isOrdinary(r) {
		serve(w, r)
		return
	}
	senders := int(p.senders.Add(1))
	defer p.senders.Add(-1)
	if streak < p.after<<c.backoff || senders < p.from {
		if serve(w, r) {
			c.streak = min(streak+1, p.after<<maxBackoff)
		}
		return
	}
	var response heldResponse
	isStored := serve(&response, r) // otherwise its body may be unread
	if !isStored || c.isStopping() {
		response.copyTo(w)
		return
	}
	_, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		response.copyTo(w)
		return
	}
	visit := &polled{conn: c, ctx: r.Context(), peer: r.RemoteAddr, returned: make(chan struct{})}
	visit.unsent = response.appendTo(nil, time.Now(), false)
	visit.unread, _ = buffered.Peek(buffered.Reader.Buffered()) // cannot fail
	inUse := min(len(p.all), 1+senders/sendersPerPoller)
	visit.run(p.all[p.turn.Add(1)%uint32(inUse)])
}

// run takes a hijacked connection through a poller, and back to net/http.
func (v *polled) run(p *poller) {
	c := v.conn
	isOpen := v.flush()
	isPipelining := len(v.unread) > 0 || len(c.unread) > 0
	if isOpen && !isPipelining && v.leaveRuntime() {
		if p.attach(v) {
			<-v.returned
		}
		isOpen = v.rejoinRuntime() && v.flush()
	}
	if !isOpen || v.isLast {
		c.Close()
		return
	}
	if v.requests >= worthwhileRequests {
		c.backoff = 0
	} else {
		c.backoff = min(c.backoff+1, maxBackoff)
	}
	c.resume(v.unread)
}

// flush writes what is left of a response, and reports whether it could.
func (v *polled) flush() bool {
	if len(v.unsent) == 0 {
		return true
	}
	c := v.conn
	_ = c.SetWriteDeadline(time.Now().Add(c.server.WriteTimeout)) // fails only if c is closed
	_, err := c.Write(v.unsent)
	v.unsent = nil
	c.noteState(c, http.StateIdle)
	return err == nil
}

// leaveRuntime replaces the connection's socket with a bare descriptor, and reports whether it could.
func (v *polled) leaveRuntime() bool {
	c := v.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	raw, err := c.Conn.(syscall.Conn).SyscallConn() // it is TCP or a Unix socket
	if err != nil {
		return false
	}
	if v.fd, err = epoll.Duplicate(raw); err != nil {
		return false
	}
	c.Conn.Close()
	c.Conn = polledSocket{c.Conn, v.fd}
	return true
}

// rejoinRuntime undoes leaveRuntime, and reports whether the connection is still open.
func (v *polled) rejoinRuntime() bool {
	c := v.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	c.Conn = c.Conn.(polledSocket).Conn // nothing may use the descriptor once it is closed
	socket, err := epoll.Restore(v.fd)
	if err != nil {
		return false
	}
	c.Conn = socket
	c.readDeadline = lazyDeadline{}
	c.writeDeadline = lazyDeadline{}
	return !c.wasClosed
}

// polledSocket is a connection's socket while a poller has it.
type polledSocket struct {
	net.Conn // closed
	fd       int
}

// Close ends the connection. The descriptor stays valid until the poller has noticed that.
func (s polledSocket) Close() error { return unix.Shutdown(s.fd, unix.SHUT_RDWR) }

func (s polledSocket) hasInput() bool { return hasInput(s.fd) }

// primer is a request that net/http reads first when a connection returns. It reaches no handler, and its response is
// dropped. It leaves net/http as any polled request would have: between two requests of HTTP/1.1, after a POST. On a
// new connection, other rules hold for timeouts, empty lines and the preface of HTTP/2.
const primer = "POST / HTTP/1.1\r\nHost: weir\r\nContent-Length: 0\r\n\r\n"

// resume gives a hijacked connection back to its server, which reads unread before the socket.
func (c *connection) resume(unread []byte) {
	c.noteRead(len(unread))
	c.unread = append(append([]byte(primer), unread...), c.unread...)
	c.isPriming = true
	c.serve(nil)
}
