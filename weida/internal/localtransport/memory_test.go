package localtransport

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/transporttest"
	"github.com/weir-agent/weir/weida/transport"
)

// kindLink adds the stream kinds that the suite needs by prefixing each stream with a kind byte. In
// production, the header serves this purpose.
type kindLink struct {
	transport.Link
	uni chan transport.ReceiveStream
	bi  chan kindExchange
}

type kindExchange struct {
	w transport.SendStream
	r transport.ReceiveStream
}

// kindStream writes the kind byte before anything else.
type kindStream struct {
	transport.SendStream
	once *sync.Once
	kind byte
}

func (m kindStream) mark() {
	m.once.Do(func() { _, _ = m.SendStream.Write([]byte{m.kind}) }) // the next call reports any error
}

func (m kindStream) Write(p []byte) (int, error) {
	m.mark()
	return m.SendStream.Write(p)
}

func (m kindStream) CloseWrite() error {
	m.mark()
	return m.SendStream.CloseWrite()
}

func withKinds(l transport.Link) *kindLink {
	k := &kindLink{l, make(chan transport.ReceiveStream, 600), make(chan kindExchange, 600)}
	go func() {
		for {
			w, r, err := l.AcceptBi(context.Background())
			if err != nil {
				return
			}
			go func() {
				var kind [1]byte
				_, err := r.Read(kind[:])
				switch {
				case err != nil || kind[0] == 'u':
					w.(transport.Kindless).OneWay()
					if err == nil {
						k.uni <- r
					}
				default:
					k.bi <- kindExchange{w, r}
				}
			}()
		}
	}()
	return k
}

func (k *kindLink) OpenUni(ctx context.Context) (transport.SendStream, error) {
	w, err := k.Link.OpenUni(ctx)
	if err != nil {
		return nil, err
	}
	return kindStream{w, new(sync.Once), 'u'}, nil
}

func (k *kindLink) OpenBi(ctx context.Context) (transport.SendStream, transport.ReceiveStream, error) {
	w, r, err := k.Link.OpenBi(ctx)
	if err != nil {
		return nil, nil, err
	}
	return kindStream{w, new(sync.Once), 'b'}, r, nil
}

func (k *kindLink) AcceptUni(ctx context.Context) (transport.ReceiveStream, error) {
	select {
	case r := <-k.uni:
		return r, nil
	case <-k.Done():
		return nil, k.Err()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (k *kindLink) AcceptBi(ctx context.Context) (transport.SendStream, transport.ReceiveStream, error) {
	select {
	case e := <-k.bi:
		return e.w, e.r, nil
	case <-k.Done():
		return nil, nil, k.Err()
	case <-ctx.Done():
		return nil, nil, ctx.Err()
	}
}

// memoryBytes is the buffer size of each direction of a memoryConn.
const memoryBytes = 64 << 10

// memoryConn emulates a Windows named pipe on any system: it cannot be half-closed, and buffered
// data stays readable after a close.
type memoryConn struct {
	in, out *direction
	id      transport.Identity // the peer
}

// direction is the buffer that one end of a memoryConn writes and the other reads.
type direction struct {
	mu      sync.Mutex
	changed sync.Cond
	buf     []byte
	ended   bool
	expired [2]bool // whether the read and write deadlines have passed
	timers  [2]*time.Timer
}

const (
	reads = iota
	writes
)

func newMemoryConns(id transport.Identity) (a, b *memoryConn) {
	to, fro := new(direction), new(direction)
	to.changed.L, fro.changed.L = &to.mu, &fro.mu
	return &memoryConn{fro, to, id}, &memoryConn{to, fro, id}
}

func (d *direction) deadline(of int, t time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.timers[of] != nil {
		d.timers[of].Stop()
	}
	wait := time.Until(t)
	d.expired[of] = !t.IsZero() && wait <= 0
	if !t.IsZero() && wait > 0 {
		d.timers[of] = time.AfterFunc(wait, func() { d.deadline(of, time.Unix(1, 0)) })
	}
	d.changed.Broadcast()
}

func (d *direction) end() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.ended = true
	d.changed.Broadcast()
}

func (c *memoryConn) Read(p []byte) (int, error) {
	d := c.in
	d.mu.Lock()
	defer d.mu.Unlock()
	for {
		switch {
		case d.expired[reads]:
			return 0, os.ErrDeadlineExceeded
		case len(d.buf) > 0:
			n := copy(p, d.buf)
			d.buf = d.buf[n:]
			d.changed.Broadcast()
			return n, nil
		case d.ended:
			return 0, io.EOF
		}
		d.changed.Wait()
	}
}

func (c *memoryConn) write(p []byte, wait bool) (n int, err error) {
	d := c.out
	d.mu.Lock()
	defer d.mu.Unlock()
	for n < len(p) {
		space := memoryBytes - len(d.buf)
		switch {
		case d.ended:
			return n, io.ErrClosedPipe
		case d.expired[writes]:
			return n, os.ErrDeadlineExceeded
		case space > 0:
			m := min(space, len(p)-n)
			d.buf = append(d.buf, p[n:n+m]...)
			n += m
			d.changed.Broadcast()
		case !wait:
			return n, errWouldBlock
		default:
			d.changed.Wait()
		}
	}
	return n, nil
}

func (c *memoryConn) Write(p []byte) (int, error)    { return c.write(p, true) }
func (c *memoryConn) tryWrite(p []byte) (int, error) { return c.write(p, false) }

func (c *memoryConn) writeBoth(head, payload []byte) (int64, error) {
	n, err := c.Write(append(head, payload...))
	return int64(n), err
}

func (c *memoryConn) Close() error {
	c.in.end()
	c.out.end()
	return nil
}

func (c *memoryConn) CloseWrite() error                  { return c.Close() }
func (c *memoryConn) CloseRead() error                   { return nil }
func (c *memoryConn) waitClosed(error) bool              { return false }
func (c *memoryConn) peer() (transport.Identity, error)  { return c.id, nil }
func (c *memoryConn) LocalAddr() net.Addr                { return PipeAddr("memory") }
func (c *memoryConn) RemoteAddr() net.Addr               { return PipeAddr("memory") }
func (c *memoryConn) SetReadDeadline(t time.Time) error  { c.in.deadline(reads, t); return nil }
func (c *memoryConn) SetWriteDeadline(t time.Time) error { c.out.deadline(writes, t); return nil }

func (c *memoryConn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

func (c *memoryConn) closed() bool {
	c.in.mu.Lock()
	defer c.in.mu.Unlock()
	return c.in.ended
}

func (c *memoryConn) peek() (next byte, available bool) {
	c.in.mu.Lock()
	defer c.in.mu.Unlock()
	if len(c.in.buf) == 0 {
		return 0, false
	}
	return c.in.buf[0], true
}

// memoryListener accepts the connections that its connect method creates.
type memoryListener struct {
	arrived chan conn
	done    chan struct{}
	id      transport.Identity
}

func (d memoryListener) accept() (conn, error) {
	select {
	case nc := <-d.arrived:
		return nc, nil
	case <-d.done:
		return nil, net.ErrClosed
	}
}

func (d memoryListener) Addr() net.Addr { return PipeAddr("memory") }

func (d memoryListener) Close() error {
	close(d.done)
	return nil
}

func (d memoryListener) connect(ctx context.Context) (conn, error) {
	a, b := newMemoryConns(d.id)
	select {
	case d.arrived <- b:
		return a, nil
	case <-d.done:
		return nil, net.ErrClosed
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// listenMemory returns a listener for memoryConns.
func listenMemory(t *testing.T, conf Config) (memoryListener, transport.Listener) {
	t.Helper()
	id := transport.Identity{Kind: transport.IdentityWindows, SID: "S-1-5-21-7", PID: 7}
	d := memoryListener{make(chan conn), make(chan struct{}), id}
	l := newListener(d, conf)
	t.Cleanup(func() {
		if err := l.Close(); err != nil {
			t.Error(err)
		}
	})
	return d, l
}

// memoryPair returns a function that creates links over memoryConns.
func memoryPair(t *testing.T) func(t *testing.T) (dialled, accepted transport.Link) {
	d, l := listenMemory(t, Config{})
	return func(t *testing.T) (dialled, accepted transport.Link) {
		t.Helper()
		dialled, err := dial(t.Context(), d.connect, Config{})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { dialled.Close(0, "") })
		if accepted, err = l.Accept(t.Context()); err != nil {
			t.Fatal(err)
		}
		return dialled, accepted
	}
}

// The suite passes over connections that cannot be half-closed, like named pipes.
func TestSuiteWithoutHalfClose(t *testing.T) {
	pair := memoryPair(t)
	transporttest.Run(t, transporttest.Harness{
		Pair: func(t *testing.T) (dialled, accepted transport.Link) {
			d, a := pair(t)
			return withKinds(d), withKinds(a)
		},
		Window: memoryBytes / 2, Local: true, Socket: true, NoHalfClose: true,
	})
}

// A stopped request is cut off once its reply is finished, and the reply still arrives.
func TestLongRequestIsRefusedWithoutHalfClose(t *testing.T) {
	dialled, accepted := memoryPair(t)(t)
	w, reply, err := dialled.OpenBi(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := w.Write([]byte("begun")); err != nil {
		t.Fatal(err)
	}
	answer, request, err := accepted.AcceptBi(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	request.Stop(0)
	if _, err := answer.Write([]byte("no")); err != nil {
		t.Fatal(err)
	}
	if err := answer.CloseWrite(); err != nil {
		t.Fatal(err)
	}
	for written := 0; err == nil && written < 64<<20; written += memoryBytes {
		_, err = w.Write(make([]byte, memoryBytes))
	}
	if err == nil {
		t.Error("wrote 64 MiB to a stopped request without an error")
	}
	if got, err := io.ReadAll(reply); string(got) != "no" || err != nil {
		t.Errorf("got the reply %q, %v, want no", got, err)
	}
}

// If the peer refuses a link before it has read a HELLO, both sides see the peer's code.
func TestRefusalBeforeHello(t *testing.T) {
	pair := memoryPair(t)
	for range 100 {
		dialled, accepted := pair(t)
		go accepted.Close(transport.CodeLimitExceeded, "")
		control, _ := dialled.(transport.Controlled).Control()
		var err error
		for err == nil {
			_, err = control.Write([]byte("hello"))
		}
		if _, stopped := errors.AsType[*transport.StopError](err); !stopped {
			t.Fatalf("got %v, want a StopError", err)
		}
		<-dialled.Done()
		if end, ok := errors.AsType[*transport.CloseError](dialled.Err()); !ok ||
			end.Code != transport.CodeLimitExceeded {
			t.Fatalf("the link ended with %v, want the code of the peer", dialled.Err())
		}
	}
}
