package weir

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/weir-agent/weir/ingest/frame"
)

const defaultTimeout = 30 * time.Second

// Options configures a Client.
type Options struct {
	// Path is the daemon's socket; by default $WEIR_SOCKET, the socket that $WEIR_CONFIG or
	// $WEIR_DATA_DIR implies, or weir-data/weir.sock (docs/guides/clients.md, "Finding the socket").
	// The client rejects a listener run by an
	// untrusted user; see docs/spec/wire.md, "Who listens".
	Path string
	// Timeout bounds each call, in addition to the call's context; default 30 s.
	Timeout time.Duration
	// TLS replaces the WEIR_TLS variables for a Path of the form weir+tls://HOST:PORT. It must hold the
	// client's certificate.
	TLS *tls.Config
}

// Client makes one call at a time over a single connection. It connects on demand, and drops the
// connection after an error, when the daemon closes it, or when unsolicited data arrives. A push
// waits within its timeout for a daemon that is down. It is safe for concurrent use; calls are
// serialized, except that concurrent calls of PushTracked are sent together.
type Client struct {
	opts        Options
	sem         chan struct{} // serializes calls; guards out and conn
	out         []byte        // write buffer
	conn        *conn
	connections int // how many it has opened; guarded by sem

	mu      sync.Mutex
	waiting []*trackedCall // whose frames are not sent yet; guarded by mu

	lifetime context.Context // canceled by Close
	abort    context.CancelFunc
}

// New returns a client, which connects on first use.
func New(opts Options) *Client {
	if opts.Timeout == 0 {
		opts.Timeout = defaultTimeout
	}
	c := &Client{opts: opts, sem: make(chan struct{}, 1)}
	c.lifetime, c.abort = context.WithCancel(context.Background())
	return c
}

// Push sends one record of 1 byte to 16 MiB and returns nil once it is stored with durability d.
// Use StateOf to interpret an error. Push does not retain payload.
func (c *Client) Push(ctx context.Context, d Durability, payload []byte) error {
	if err := checkRecord(payload); err != nil {
		return err
	}
	_, err := c.call(ctx, frame.Push, func(out []byte) []byte {
		return frame.Append(out, frame.Push, d, payload)
	}, nil)
	return err
}

// PushBatch sends 1 to 2048 records in one frame of at most 16 MiB. The daemon's record limit may
// be lower (1024 by default). Element i of the result is true if record i was acked and false if
// its state is Unknown. An error applies to all records; use StateOf to interpret it.
func (c *Client) PushBatch(ctx context.Context, d Durability, payloads [][]byte) ([]bool, error) {
	if err := checkBatch(payloads); err != nil {
		return nil, err
	}
	acked := make([]bool, len(payloads))
	_, err := c.call(ctx, frame.PushBatch, func(out []byte) []byte {
		return frame.AppendPushBatch(out, d, payloads...)
	}, func(reply []byte) error {
		bits, err := frame.ParseAckBatch(reply, len(payloads))
		if err != nil {
			return err
		}
		for i := range acked {
			acked[i] = bits.Get(i)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return acked, nil
}

// Health returns nil if the daemon responds. It does not wait for one that is down.
func (c *Client) Health(ctx context.Context) error {
	_, err := c.call(ctx, frame.HealthCheck, frame.AppendHealthCheck, nil)
	return err
}

// Close aborts any call in progress and closes the connection. It always returns nil.
func (c *Client) Close() error {
	c.abort()
	c.sem <- struct{}{}
	c.drop()
	<-c.sem
	return nil
}

func checkRecord(payload []byte) error {
	switch {
	case len(payload) == 0:
		return ErrEmpty
	case len(payload) > frame.MaxPayloadBytes:
		return fmt.Errorf("%w: record has %d bytes, limit is %d", ErrTooLarge, len(payload),
			frame.MaxPayloadBytes)
	}
	return nil
}

func checkBatch(payloads [][]byte) error {
	if len(payloads) == 0 {
		return fmt.Errorf("%w: the batch has no records", ErrEmpty)
	}
	if len(payloads) > frame.MaxBatchRecords {
		return fmt.Errorf("%w: batch has %d records, limit is %d", ErrTooLarge, len(payloads),
			frame.MaxBatchRecords)
	}
	n := frame.BatchPrefixBytes
	for _, p := range payloads {
		if err := checkRecord(p); err != nil {
			return err
		}
		n += frame.BatchRecordOverheadBytes + len(p)
	}
	if n > frame.MaxPayloadBytes {
		return fmt.Errorf("%w: batch has %d bytes, limit is %d", ErrTooLarge, n, frame.MaxPayloadBytes)
	}
	return nil
}

// acquire waits for the turn to use the connection. Unless it fails, the caller must call release.
func (c *Client) acquire(ctx context.Context) error {
	select {
	case c.sem <- struct{}{}:
		return nil
	case <-ctx.Done():
		return errBusy(ctx)
	case <-c.lifetime.Done():
		return unsentError{ErrClosed}
	}
}

func errBusy(ctx context.Context) error {
	return unsentError{fmt.Errorf("weir: wait for another call to finish: %w", ctx.Err())}
}

func (c *Client) release() { <-c.sem }

// connect makes c.conn ready for a frame of type sent. The caller has the turn.
func (c *Client) connect(ctx context.Context, sent frame.Type) error {
	if c.lifetime.Err() != nil {
		return unsentError{ErrClosed}
	}
	if c.conn != nil && c.conn.idle() {
		return nil
	}
	c.drop()
	connect := dialPatiently
	if sent == frame.HealthCheck {
		connect = dial
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(c.lifetime, cancel)()
	l, err := connect(ctx, c.opts.Path, c.opts.TLS)
	if err != nil {
		return unsentError{err}
	}
	c.connections++
	c.conn = l
	return nil
}

// call sends one frame and passes the reply's payload to parse, which may be nil. Any error except
// a transient Nack drops the connection.
func (c *Client) call(ctx context.Context, sent frame.Type, build func([]byte) []byte,
	parse func([]byte) error,
) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, c.opts.Timeout)
	defer cancel()
	if err := c.acquire(ctx); err != nil {
		return nil, err
	}
	defer c.release()
	if err := c.connect(ctx, sent); err != nil {
		return nil, err
	}
	stop := c.closeOnCancel(ctx)
	reply, err := c.exchange(sent, build)
	if err == nil && parse != nil {
		if err = parse(reply); err != nil {
			err = fmt.Errorf("weir: read the reply: %w", err)
		}
	}
	var nack *NackError
	if !stop() || err != nil && !(errors.As(err, &nack) && nack.Reason.Transient()) {
		c.drop()
	}
	if err != nil && nack == nil && ctx.Err() != nil {
		err = fmt.Errorf("%w (%w)", err, ctx.Err())
	}
	return reply, err
}

func (c *Client) exchange(sent frame.Type, build func([]byte) []byte) ([]byte, error) {
	c.out = build(c.out[:0])
	_, err := c.conn.write(c.out, time.Time{})
	if cap(c.out) > keepBytes {
		c.out = nil
	}
	if err != nil {
		// The daemon may have rejected the header and closed the connection. If so, its Nack is
		// still readable.
		if reply, nack := c.conn.read(sent); isNack(nack) {
			return reply, nack
		}
		return nil, err
	}
	return c.conn.read(sent)
}

// keepBytes is the capacity of the largest write buffer that is reused.
const keepBytes = 64 << 10

func isNack(err error) bool {
	var nack *NackError
	return errors.As(err, &nack)
}

// closeOnCancel closes the connection when ctx is canceled or the client is closed, which
// interrupts its I/O. stop disarms this and reports whether it did so in time.
func (c *Client) closeOnCancel(ctx context.Context) (stop func() bool) {
	nc := c.conn.nc
	abort := func() { nc.Close() }
	a, b := context.AfterFunc(ctx, abort), context.AfterFunc(c.lifetime, abort)
	return func() bool {
		first := a()
		return b() && first
	}
}

func (c *Client) drop() {
	if c.conn != nil {
		c.conn.nc.Close()
		c.conn = nil
	}
}
