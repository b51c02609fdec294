package session

import (
	"errors"
	"io"
	"sync/atomic"

	"github.com/weir-agent/weir/weida/internal/order"
	"github.com/weir-agent/weir/weida/transport"
	"github.com/weir-agent/weir/weida/wire"
)

// readFrame reads the header announced by p. For a BATCH frame, it returns the batch contents
// together with the DATA frame that follows.
func (c *Conn) readFrame(s io.Reader, p wire.Preamble) (batch, header []byte, next wire.Preamble, err error) {
	header, err = readHeader(s, p)
	if err != nil || p.Kind != wire.KindBatch {
		return nil, header, p, err
	}
	if !c.peerSupports(wire.CapabilityBatchFrames) {
		return nil, nil, p, wire.ErrUnknownKind
	}
	batch = header
	if p, err = c.readPreamble(s, wire.Initiating); err != nil { // must be a DATA frame
		return nil, nil, p, err
	}
	header, err = readHeader(s, p)
	return batch, header, p, err
}

// arrive sequences the messages in a's batch, then a itself.
func (c *Conn) arrive(a order.Arrival) {
	for batch := a.Batch; len(batch) > 0; {
		header, payload, rest, err := wire.NextInBatch(batch, c.Host.Options.Limits.MaxHeaderBytes)
		var d wire.Data
		if err == nil {
			d, err = parseInitiating(header)
		}
		if err == nil && d.Endpoint != a.Data.Endpoint {
			err = errBatchPath
		}
		if err != nil {
			c.Host.dropArrived(a.Awaited, 1+c.batchLen(batch))
			c.handleError(err)
			return
		}
		c.sequence(order.Arrival{Stream: &batched{rest: payload}, Data: &d, Batched: true, Awaited: a.Awaited})
		batch = rest
	}
	a.Batch = nil
	c.sequence(a)
}

// errBatchPath rejects a batch with mixed paths. The stream must block on the same endpoint as its
// batched messages, so that the stream limit bounds their memory.
var errBatchPath = errors.New("batch contains a message for a different path")

// batched presents a message from a batch as a receive stream.
type batched struct {
	rest    []byte
	stopped atomic.Bool
}

func (b *batched) Read(p []byte) (int, error) {
	if b.stopped.Load() {
		return 0, transport.ErrAbandoned
	}
	n := copy(p, b.rest)
	if b.rest = b.rest[n:]; len(b.rest) > 0 {
		return n, nil
	}
	return n, io.EOF
}

// Stop does not notify the sender, because a batched message has no stream of its own.
func (b *batched) Stop(uint64) { b.stopped.Store(true) }
