// Package socket runs the TCP connections of a protocol that has no server, such as ZeroMQ: it dials
// one peer or listens for several, and passes messages between each and a queue.
//
// This package is not promised to other programs: see docs/reference/compatibility.md.
package socket

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"sync"
	"time"

	"github.com/weir-agent/weir/internal/system/tcplisten"
	"github.com/weir-agent/weir/weida/connector"
)

const (
	// handshakeTimeout limits dialling, and then the protocol's greeting.
	handshakeTimeout = 10 * time.Second
	// acceptDelay follows a failed accept, as when the process has no file descriptors left.
	acceptDelay = 100 * time.Millisecond
)

// ErrUnfit is wrapped by the error for a message that breaks a limit or the conversion policy. The
// message has been skipped, and the connection is still usable.
var ErrUnfit = errors.New("a message does not fit")

// Codec reads and writes the messages of one connection. One goroutine may call each method.
type Codec interface {
	Read() (*connector.Message, error)
	// Write returns once the operating system has the message.
	Write(*connector.Message) error
}

// Options describe a socket.
type Options struct {
	Address        string // host:port
	Listen         bool
	MaxConnections int // when listening
	// Acknowledged means that the receiver answers each message before the next is sent.
	Acknowledged bool
	// Greet performs the protocol's handshake.
	Greet func(net.Conn) (Codec, error)
	// Ready is called once the socket listens, or has greeted the peer that it dialled.
	Ready func()
	// Failed receives the errors of a listening socket's peers, and Dropped those of incoming messages
	// that are lost. Both may be called concurrently.
	Failed, Dropped func(error)
}

// Receive passes each peer's messages to store, in order. It acknowledges a message only after store has
// returned nil. It returns when ctx is canceled or the socket fails.
func (o *Options) Receive(ctx context.Context, store func(context.Context, *connector.Message) error) error {
	return o.serve(ctx, func(ctx context.Context, peer Codec) error {
		for {
			m, err := peer.Read()
			if errors.Is(err, ErrUnfit) && !o.Acknowledged {
				o.Dropped(err)
				continue
			}
			if err != nil {
				return err
			}
			if err = store(ctx, m); o.Acknowledged && err == nil {
				err = peer.Write(new(connector.Message))
			} else if !o.Acknowledged && err != nil {
				o.Dropped(err)
			}
			if err != nil {
				return err
			}
		}
	})
}

// Drain consumes from a queue until an error occurs. It calls send for one message at a time, and
// settles those for which it returns nil.
type Drain func(ctx context.Context, send func(context.Context, *connector.Message) error) error

// Send runs drain for each peer. The queue therefore spreads its messages over the peers, keeps them
// while there is none, and takes back those of a peer that fails. Send returns like Receive.
func (o *Options) Send(ctx context.Context, drain Drain) error {
	return o.serve(ctx, func(ctx context.Context, peer Codec) error {
		ctx, fail := context.WithCancelCause(ctx)
		defer fail(nil)
		// The reader also notices a peer that leaves while there is nothing to send. It ends when the
		// connection is closed.
		awaited := make(chan chan struct{}, 1) // holds a channel while a message has no answer
		go func() {
			for {
				if _, err := peer.Read(); err != nil {
					fail(err)
					return
				}
				select {
				case answered := <-awaited:
					close(answered)
				default:
					fail(errors.New("the peer sent a message that answers none"))
					return
				}
			}
		}()
		err := drain(ctx, func(ctx context.Context, m *connector.Message) error {
			if !o.Acknowledged {
				return peer.Write(m)
			}
			answered := make(chan struct{})
			awaited <- answered
			if err := peer.Write(m); err != nil {
				return err
			}
			select {
			case <-answered:
				return nil
			case <-ctx.Done():
			}
			select {
			case <-answered: // the peer answered and then left
				return nil
			default:
				return ctx.Err()
			}
		})
		if cause := context.Cause(ctx); cause != nil {
			return cause
		}
		return err
	})
}

// serve calls talk for the dialled peer, or for each peer that connects.
func (o *Options) serve(ctx context.Context, talk func(context.Context, Codec) error) error {
	if !o.Listen {
		conn, err := (&net.Dialer{Timeout: handshakeTimeout}).DialContext(ctx, "tcp", o.Address)
		if err != nil {
			return err
		}
		if err = o.converse(ctx, conn, o.Ready, talk); errors.Is(err, io.EOF) {
			return fmt.Errorf("%s has closed the connection", o.Address)
		}
		return err
	}
	l, err := tcplisten.ListenContext(ctx, o.Address)
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { _ = l.Close() }) // nothing is pending on a listener
	var peers sync.WaitGroup
	defer peers.Wait()
	o.Ready()
	slots := make(chan struct{}, o.MaxConnections)
	for ctx.Err() == nil {
		conn, err := l.Accept()
		if err != nil {
			if ctx.Err() == nil {
				o.Failed(err)
				time.Sleep(acceptDelay)
			}
			continue
		}
		select {
		case slots <- struct{}{}:
		default: // before the greeting, so the peer keeps its messages and dials again
			o.Failed(errors.Join(fmt.Errorf("refused %v: max_connections is %d", conn.RemoteAddr(), cap(slots)),
				conn.Close()))
			continue
		}
		peers.Go(func() {
			defer func() { <-slots }()
			if err := o.converse(ctx, conn, func() {}, talk); ctx.Err() == nil && !errors.Is(err, io.EOF) {
				o.Failed(fmt.Errorf("%v: %w", conn.RemoteAddr(), err))
			}
		})
	}
	return ctx.Err()
}

// converse greets a peer, talks to it and closes the connection.
func (o *Options) converse(
	ctx context.Context, conn net.Conn, greeted func(), talk func(context.Context, Codec) error,
) error {
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })() // it unblocks reads and writes
	if err := conn.SetDeadline(time.Now().Add(handshakeTimeout)); err != nil {
		return err
	}
	peer, err := o.Greet(conn)
	if err == nil {
		err = conn.SetDeadline(time.Time{})
	}
	if err != nil {
		return err
	}
	greeted()
	return talk(ctx, peer)
}

// Copy appends the next n bytes of r to b, which grows only as they arrive. A nil b discards them.
func Copy(b *bytes.Buffer, r io.Reader, n uint64) error {
	to := io.Discard
	if b != nil {
		to = b
	}
	_, err := io.CopyN(to, r, int64(min(n, math.MaxInt64)))
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}
