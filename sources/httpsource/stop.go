package httpsource

import (
	"bufio"
	"context"
	"io"
	"net/http"
	"syscall"
	"time"

	"github.com/weir-agent/weir/internal/format/storedhttp"
)

// A stop answers every request that has arrived on a connection, and waits for none that has not. For HTTP/1,
// http.Server.Shutdown cannot do that: it drops the requests that net/http has yet to read, such as those that have
// waited for a poller. So net/http keeps serving, but a read fails where it would have to wait.
//
//	what has arrived                    the sender gets
//	nothing, or a part of a header      the end of the connection
//	a whole request                     its usual response
//	a header and a part of its body     503
//	requests that are pipelined after   503, or else the stop would wait for a sync for each
//	the preface of HTTP/2               GOAWAY, which says what is safe to send again
//
// The last response has "Connection: close", so that its sender does not write to a connection that is about to end.

// maxDiscardedBytes bounds what a stop reads only to find further requests: the rest of a body, and what follows it.
const maxDiscardedBytes = 1 << 20

var errStopping = refuse(http.StatusServiceUnavailable, "weir is stopping")

func (c *connection) isStopping() bool {
	select {
	case <-c.stopping:
		return true
	default:
		return false
	}
}

// noteStop tells a connection that may be waiting for input that the source has begun to stop.
func (c *connection) noteStop() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isHTTP2Locked() {
		go c.shutDown()
		return
	}
	c.readDeadline.wake(c.Conn.SetReadDeadline)
}

// isDrained reports whether the source is stopping, and has read all that it will read from c.
func (c *connection) isDrained() bool {
	if !c.isStopping() {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isHTTP2Locked() {
		return false
	}
	raw, err := c.Conn.(syscall.Conn).SyscallConn() // it is TCP or a Unix socket
	if err != nil {
		return true
	}
	isEmpty := true
	_ = raw.Control(func(fd uintptr) { isEmpty = !hasInput(int(fd)) }) // fails only if c is closed
	return isEmpty
}

// hasInput reports whether bytes wait in a socket.
func hasInput(fd int) bool {
	n, _, _ := syscall.Recvfrom(fd, make([]byte, 1), syscall.MSG_PEEK|syscall.MSG_DONTWAIT) // n is -1 after an error
	return n > 0
}

// endUnlessServing ends a drained connection that has no request. Otherwise net/http could answer a part of a header
// with 400, after which no sender tries again.
func (c *connection) endUnlessServing() {
	c.mu.Lock()
	isServing := c.phase == active || c.isPriming
	c.mu.Unlock()
	if !isServing {
		c.shutDown()
	}
}

// shutDown closes c after the responses to its current requests. It does not wait for those, but it may block,
// because closing TLS writes.
func (c *connection) shutDown() {
	expired, cancel := context.WithCancel(context.Background())
	cancel()
	_ = c.server.Shutdown(expired) // reports that it has not waited
}

// stopWriter holds back a response of HTTP/1 that begins during a stop, until it is known whether that is the last.
// Its user must call WriteHeader.
type stopWriter struct {
	http.ResponseWriter
	conn    *connection
	request *http.Request
	held    *heldResponse
}

func (w *stopWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w *stopWriter) WriteHeader(status int) {
	switch {
	case !w.conn.isStopping():
		w.ResponseWriter.WriteHeader(status)
	case allowsPipelining(w.request):
		w.held = &heldResponse{header: w.Header(), status: status}
	default:
		w.Header().Set("Connection", "close")
		w.ResponseWriter.WriteHeader(status)
	}
}

func (w *stopWriter) Write(p []byte) (int, error) {
	if w.held != nil {
		return w.held.Write(p)
	}
	return w.ResponseWriter.Write(p)
}

// allowsPipelining reports whether a stop looks for a request after r. The response to r must suit a heldResponse.
func allowsPipelining(r *http.Request) bool {
	staysOpen := r.ProtoAtLeast(1, 1) && !r.Close
	hasPlainResponse := r.Method != http.MethodHead && r.Header["Expect"] == nil
	return staysOpen && hasPlainResponse && !storedhttp.IsBulk(r.URL.Path)
}

// skipBody discards the rest of a body, and reports whether it has reached the end.
func skipBody(r *http.Request) bool {
	_, err := io.CopyN(io.Discard, r.Body, maxDiscardedBytes)
	return err == io.EOF
}

// serveHTTP1 serves a request. If that ends during a stop, it also ends the connection.
func (s *Source) serveHTTP1(c *connection, w http.ResponseWriter, r *http.Request) {
	writer := &stopWriter{ResponseWriter: w, conn: c, request: r}
	s.pollers.serve(c, writer, r, s.serve)
	if writer.held == nil {
		return
	}
	if skipBody(r) {
		conn, buffered, err := http.NewResponseController(w).Hijack() // nothing else shows what net/http has read ahead
		if err == nil {
			defer conn.Close()
			_ = conn.SetWriteDeadline(time.Now().Add(c.server.WriteTimeout)) // fails only if c is closed
			s.refusePipelined(conn, buffered, writer.held)
			return
		}
	}
	w.Header().Set("Connection", "close")
	writer.held.copyTo(w)
}

// refusePipelined writes a response, and then a refusal for each request that has arrived after its own.
func (s *Source) refusePipelined(out io.Writer, in io.Reader, response *heldResponse) {
	requests := bufio.NewReader(io.LimitReader(in, maxDiscardedBytes))
	for {
		next, err := http.ReadRequest(requests)
		if err != nil {
			break
		}
		if _, err := out.Write(response.appendTo(nil, time.Now(), false)); err != nil {
			return
		}
		response.reset()
		s.turnAway(response, next, errStopping)
		if !skipBody(next) || !allowsPipelining(next) {
			break
		}
	}
	_, _ = out.Write(response.appendTo(nil, time.Now(), true)) // a disconnected client will retry
}
