// Package streams benchmarks weida against bare QUIC streams, which it is built on, and TLS over
// TCP. All three offer an echo and a sink that replies, and the first two also accept one-way
// messages, so they share one set of benchmarks.
package streams

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/weir-agent/weir/cmd/weir-bench/internal/load"
)

// Client is one connection to a server of this package.
type Client interface {
	// Open starts an exchange with a request of size bytes. The server echoes the request or, if
	// sink is set, reads it all and replies with one byte.
	Open(ctx context.Context, size int64, sink bool) (Exchange, error)
	// Push sends a one-way message. It returns ErrNoPush if the protocol has none.
	Push(ctx context.Context, body []byte) error
	// Settle waits until the peer's transport has received all pushed messages, and returns the
	// number whose outcome is unknown.
	Settle(ctx context.Context) (unknown uint64, err error)
	// Close closes the connection.
	Close() error
}

// Exchange is a request and its reply.
type Exchange interface {
	io.Writer
	// CloseRequest marks the end of the request.
	CloseRequest() error
	io.Reader
	// CloseReply releases the reply. It fails if unread data remains.
	CloseReply() error
}

// Dialler opens connections to one server.
type Dialler interface {
	Dial(ctx context.Context) (Client, error)
	// Close releases shared resources. All connections must be closed first.
	Close() error
}

// exchange sends a whole request and reads a whole reply.
func exchange(x Exchange, body, reply []byte) error {
	if _, err := x.Write(body); err != nil {
		return err
	}
	if err := x.CloseRequest(); err != nil {
		return err
	}
	return readReply(x, reply)
}

// readReply reads a whole reply.
func readReply(x Exchange, reply []byte) error {
	if _, err := io.ReadFull(x, reply); err != nil {
		return err
	}
	return x.CloseReply()
}

// Push sends messages of the given size for duration and then calls Settle, which counts toward the
// elapsed time. Result.Failed counts messages whose receipts were evicted by later ones.
func Push(ctx context.Context, d Dialler, bytes int, duration time.Duration) (load.Result, error) {
	c, err := d.Dial(ctx)
	if err != nil {
		return load.Result{}, err
	}
	body := make([]byte, bytes)
	r, err := load.Repeat(ctx, duration, func() error { return c.Push(ctx, body) })
	began := time.Now()
	if err == nil {
		var unknown uint64
		unknown, err = c.Settle(ctx)
		r.Failed = int64(unknown)
	}
	r.Elapsed += time.Since(began)
	return r, errors.Join(err, c.Close())
}

// chunk is the write size for large streams, in bytes.
const chunk = 256 << 10

// Large sends one request of the given size to the sink and waits for the reply. Result.Records is
// in MiB.
func Large(ctx context.Context, d Dialler, bytes int64) (load.Result, error) {
	c, err := d.Dial(ctx)
	if err != nil {
		return load.Result{}, err
	}
	r := load.Result{Latency: load.NewHistogram()}
	began := time.Now()
	err = func() error {
		x, err := c.Open(ctx, bytes, true)
		if err != nil {
			return err
		}
		body := make([]byte, chunk)
		for left := bytes; left > 0; {
			n, err := x.Write(body[:min(left, chunk)])
			if err != nil {
				return err
			}
			left -= int64(n)
		}
		return exchange(x, nil, body[:1])
	}()
	r.Elapsed, r.Records = time.Since(began), bytes>>20
	_ = r.Latency.RecordValue(int64(r.Elapsed))
	if closeErr := c.Close(); err == nil {
		err = closeErr
	}
	return r, err
}

// Handshakes opens and closes connections, one at a time, for duration. Latency is the time until a
// connection is usable.
func Handshakes(ctx context.Context, d Dialler, duration time.Duration) (load.Result, error) {
	r := load.Result{Latency: load.NewHistogram()}
	began := time.Now()
	for time.Since(began) < duration {
		before := time.Now()
		c, err := d.Dial(ctx)
		if err != nil {
			return r, err
		}
		_ = r.Latency.RecordValue(int64(time.Since(before)))
		r.Records++
		if err := c.Close(); err != nil {
			return r, err
		}
	}
	r.Elapsed = time.Since(began)
	return r, nil
}

// Hold opens count connections, uses each once, calls measure, and closes them.
func Hold(ctx context.Context, d Dialler, count int, measure func() error) error {
	clients := make([]Client, 0, count)
	defer func() {
		for _, c := range clients {
			_ = c.Close() // the measurement is over
		}
	}()
	for range count {
		c, err := d.Dial(ctx)
		if err != nil {
			return err
		}
		clients = append(clients, c)
		x, err := c.Open(ctx, 1, true)
		if err != nil {
			return err
		}
		if err := exchange(x, []byte{0}, make([]byte, 1)); err != nil {
			return err
		}
	}
	return measure()
}

// serveSink discards a request and replies with one byte.
func serveSink(r io.Reader, w io.Writer) error {
	if _, err := io.Copy(io.Discard, r); err != nil {
		return err
	}
	_, err := w.Write([]byte{0})
	return err
}
