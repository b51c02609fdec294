package zmq

import (
	"context"
	"errors"
	"net"
	"sync"
)

// Context holds the names of inproc:// endpoints. The zero value is ready to use, and needs no closing.
type Context struct {
	mu        sync.Mutex
	listeners map[string]*inprocListener
}

func (c *Context) listen(name string) (net.Listener, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.listeners[name] != nil {
		return nil, errors.New("another socket has bound this name")
	}
	if c.listeners == nil {
		c.listeners = make(map[string]*inprocListener)
	}
	l := &inprocListener{context: c, name: name, incoming: make(chan net.Conn), closed: make(chan struct{})}
	c.listeners[name] = l
	return l, nil
}

func (c *Context) dial(ctx context.Context, name string) (net.Conn, error) {
	c.mu.Lock()
	l := c.listeners[name]
	c.mu.Unlock()
	if l == nil {
		return nil, errors.New("no socket has bound this name")
	}
	ours, theirs := net.Pipe()
	select {
	case l.incoming <- theirs:
		return ours, nil
	case <-l.closed:
		return nil, net.ErrClosed
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// inprocListener is a net.Listener, and its own net.Addr.
type inprocListener struct {
	context  *Context
	name     string
	incoming chan net.Conn
	closed   chan struct{}
}

func (l *inprocListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.incoming:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close must be called only once.
func (l *inprocListener) Close() error {
	l.context.mu.Lock()
	defer l.context.mu.Unlock()
	delete(l.context.listeners, l.name)
	close(l.closed)
	return nil
}

func (l *inprocListener) Addr() net.Addr  { return l }
func (l *inprocListener) Network() string { return "inproc" }
func (l *inprocListener) String() string  { return l.name }
