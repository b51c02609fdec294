package httpsource

import (
	"bufio"
	"bytes"
	"context"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/net/http/httpguts"
	"golang.org/x/sys/unix"

	"github.com/weir-agent/weir/internal/system/epoll"
)

const (
	// maxPolledBytes bounds a polled request with its header. It is far below the limit of net/http for a header.
	maxPolledBytes = 2 * maxPolledBodyBytes
	// maxReady is the number of sockets that one wait returns.
	maxReady = 128
	// maxBatch bounds the requests that wait for one sync.
	maxBatch = 1024
)

// poller serves senders that post one small request and wait, from one goroutine. It reads from all ready sockets,
// appends, waits for one sync and writes all the responses. Under net/http, each request costs several wakeups.
//
// It decides nothing about a request: it calls the steps of Source.serve, and leaves every other case to net/http.
type poller struct {
	handler  handler
	stopping context.Context
	maxIdle  time.Duration // maxPolledIdle, except in tests
	requests atomic.Uint64 // that it has answered

	mu     sync.Mutex
	set    *epoll.Set      // nil while no worker runs
	conns  map[int]*polled // by descriptor
	closed bool
}

// handler has the steps of Source.serve.
type handler interface {
	newCharge() charge
	receive(w http.ResponseWriter, r *http.Request, memory *charge) (*write, error)
	beginStore(checked *write)
	finishStore(w http.ResponseWriter, checked *write) error
	turnAway(w http.ResponseWriter, r *http.Request, err error)
}

// polled is one stay of a connection with a poller.
type polled struct {
	conn     *connection
	ctx      context.Context // for its requests
	peer     string
	fd       int
	returned chan struct{} // closed when the poller has let go of it

	// isBusy means that the worker is using the connection. The poller's mutex guards it. The fields below belong to
	// the worker while it is set.
	isBusy bool

	unread   []byte // for net/http to read
	unsent   []byte // the rest of a response
	isLast   bool   // that response announces the end of the connection
	requests int

	// The request that waits for its sync:
	request *http.Request
	checked *write
	memory  charge
}

func (p *poller) isStopping() bool { return p.stopping.Err() != nil }

// attach takes a connection that is between two requests. If it returns true, the caller must wait for v.returned.
func (p *poller) attach(v *polled) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return false
	}
	if p.set == nil {
		set, err := epoll.Open(maxReady)
		if err != nil {
			return false
		}
		p.set = set
		p.conns = map[int]*polled{}
		go (&worker{poller: p, swept: time.Now()}).run()
	}
	if p.set.Add(v.fd) != nil {
		return false
	}
	p.conns[v.fd] = v
	return true
}

func (p *poller) detachLocked(v *polled) {
	delete(p.conns, v.fd)
	p.set.Remove(v.fd)
	close(v.returned)
}

// close detaches every connection, so that net/http answers what waits in its socket. One with a request in the log
// first gets its response.
func (p *poller) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	for _, v := range p.conns {
		if !v.isBusy { // otherwise the worker does it
			p.detachLocked(v)
		}
	}
	if p.set != nil {
		p.set.Interrupt()
	}
}

// claim returns the connection of a ready descriptor for the worker's use, or nil if it is gone or in use. A request
// that follows one in the batch therefore stays in the socket until that has its response.
func (p *poller) claim(fd int) *polled {
	p.mu.Lock()
	defer p.mu.Unlock()
	v := p.conns[fd]
	if v == nil || v.isBusy {
		return nil
	}
	v.isBusy = true
	return v
}

// release ends the worker's use of a connection.
func (p *poller) release(v *polled, stays bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	v.isBusy = false
	if !stays || v.isLast || p.closed {
		p.detachLocked(v)
	}
}

// worker is the goroutine of a poller, with its buffers. It runs for as long as the poller has connections.
type worker struct {
	*poller
	swept time.Time // when it last looked for idle connections
	batch []*polled

	in       [maxPolledBytes]byte
	received bytes.Reader
	parser   bufio.Reader
	response heldResponse
	out      []byte
}

func (w *worker) run() {
	for {
		w.gather()
		for _, v := range w.batch {
			w.release(v, w.respond(v))
		}
		clear(w.batch)
		w.batch = w.batch[:0]
		if isDone := w.sweep(); isDone {
			return
		}
	}
}

// gather waits for a request, and then appends requests until no further one has arrived.
func (w *worker) gather() {
	for timeout := w.maxIdle; len(w.batch) < maxBatch; timeout = 0 {
		ready, err := w.set.Wait(timeout)
		if err != nil { // net/http serves them all from now on
			w.close()
			return
		}
		before := len(w.batch)
		for _, fd := range ready {
			if v := w.claim(fd); v != nil {
				w.read(v)
			}
		}
		if len(w.batch) == before {
			return
		}
	}
}

// read appends the request of a ready connection, or else releases the connection.
func (w *worker) read(v *polled) {
	n, err := unix.Read(v.fd, w.in[:])
	if n <= 0 { // unless the socket was not ready after all, net/http will find it closed too
		w.release(v, err == unix.EAGAIN)
		return
	}
	if !w.check(v, w.in[:n]) {
		v.memory.release()
		v.unread = slices.Clone(w.in[:n])
		w.release(v, false)
		return
	}
	w.handler.beginStore(v.checked)
	w.batch = append(w.batch, v)
}

// check reports whether input is exactly one ordinary request, which has passed every check.
func (w *worker) check(v *polled, input []byte) (isAccepted bool) {
	defer func() { _ = recover() }() // net/http confines a panic to its connection, and will meet this one again
	v.memory = w.handler.newCharge()
	w.response.reset()
	w.received.Reset(input)
	w.parser.Reset(&w.received)
	r, err := http.ReadRequest(&w.parser)
	if err != nil || !isOrdinary(r) || !hasValidHeader(r) {
		return false
	}
	if following := w.parser.Buffered() + w.received.Len(); int64(following) != r.ContentLength {
		return false
	}
	v.request = r.WithContext(v.ctx)
	v.request.RemoteAddr = v.peer
	v.checked, _ = w.handler.receive(&w.response, v.request, &v.memory) // net/http repeats a refusal
	return v.checked != nil && v.conn.activate()
}

// hasValidHeader has the checks that http.Server adds to those of http.ReadRequest.
func hasValidHeader(r *http.Request) bool {
	isInvalid := func(value string) bool { return !httpguts.ValidHeaderFieldValue(value) }
	for name, values := range r.Header {
		if !httpguts.ValidHeaderFieldName(name) || slices.ContainsFunc(values, isInvalid) {
			return false
		}
	}
	return r.Host != "" && httpguts.ValidHostHeader(r.Host)
}

// respond waits for the sync of a connection's request, and writes the response. It reports whether that is sent whole.
func (w *worker) respond(v *polled) (isSent bool) {
	w.response.reset()
	if err := w.handler.finishStore(&w.response, v.checked); err != nil {
		w.handler.turnAway(&w.response, v.request, err) // not by net/http, which would append the records again
	}
	v.memory.release()
	v.request, v.checked = nil, nil
	v.requests++
	w.requests.Add(1)
	v.isLast = w.isStopping() && !hasInput(v.fd)
	w.out = w.response.appendTo(w.out[:0], time.Now(), v.isLast)
	n, _ := unix.Write(v.fd, w.out) // flush meets an error again
	if n < len(w.out) {
		v.unsent = slices.Clone(w.out[max(n, 0):])
		return false
	}
	v.conn.noteState(v.conn, http.StateIdle)
	return true
}

// sweep detaches the idle connections, so that net/http can time them out. If none is left, it closes the set and
// reports that the worker must end.
func (w *worker) sweep() (isDone bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if time.Since(w.swept) >= w.maxIdle {
		w.swept = time.Now()
		for _, v := range w.conns {
			if since, isIdle := v.conn.idleSince(); isIdle && w.swept.Sub(since) >= w.maxIdle {
				w.detachLocked(v)
			}
		}
	}
	if len(w.conns) > 0 {
		return false
	}
	w.set.Close()
	w.set = nil
	return true
}
