package weidaraft

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/transport"
)

const (
	// progressBytes is the least that a sender must write within Options.Timeout.
	progressBytes = 64 << 10
	// restoreBytes is the part of a snapshot for whose restore the follower gets one more Options.Timeout.
	restoreBytes = 1 << 20
)

var errTimeout = fmt.Errorf("no progress within Options.Timeout: %w", os.ErrDeadlineExceeded)

// outgoing is an RPC to send.
type outgoing struct {
	kind              kind
	request, response raft.WithRPCHeader
	snapshot          io.Reader // only for kindInstallSnapshot
	snapshotBytes     int64
}

// call sends an RPC and fills in its response. Raft adds the operation and the target when it logs an error.
func (g *group) call(id raft.ServerID, target raft.ServerAddress, rpc outgoing) error {
	if g.ctx.Err() != nil {
		return raft.ErrTransportShutdown
	}
	address, err := parseAddress(target)
	if err != nil {
		return err
	}
	p, err := g.node.peer(address.Pin)
	if err != nil {
		return err
	}
	if string(id) != p.id {
		return fmt.Errorf("the server ID %q is not the fingerprint in its address; use weidaraft.Server", id)
	}
	frame, err := encodeFrame(rpc.kind, g.name, rpc.request, g.node.options.MaxRPCBytes)
	if err != nil {
		return err
	}
	if rpc.kind == kindInstallSnapshot {
		if p.snapshots.Acquire(g.ctx, 1) != nil {
			return raft.ErrTransportShutdown
		}
		defer p.snapshots.Release(1)
	}
	ctx, cancel := context.WithCancelCause(g.ctx)
	defer cancel(nil)
	c := caller{outgoing: rpc, peer: p, frame: frame, timeout: g.node.options.Timeout}
	c.watchdog = time.AfterFunc(c.timeout, func() { cancel(errTimeout) })
	defer c.watchdog.Stop()
	err = c.run(ctx, address)
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if closed, ok := errors.AsType[*transport.CloseError](err); ok && closed.Cause == transport.CauseTLS {
		return fmt.Errorf("%w; check the address, and that each node lists the other as a member", err)
	}
	return err
}

// caller is an outgoing RPC in progress.
type caller struct {
	outgoing
	peer     *peer
	frame    []byte
	timeout  time.Duration
	watchdog *time.Timer // cancels the RPC
}

// run repeats the exchange once if its connection closes, as when the peer has restarted or both nodes have
// dialled. Raft tolerates duplicate RPCs, but a snapshot cannot be read twice.
func (c *caller) run(ctx context.Context, address weida.Address) error {
	mayRepeat := c.kind != kindInstallSnapshot
	for {
		link, err := c.peer.connect(ctx, address)
		if err != nil {
			return err
		}
		err = c.exchange(ctx, link)
		if err == nil || isOpen(link) || !mayRepeat {
			return err
		}
		mayRepeat = false
	}
}

func (c *caller) exchange(ctx context.Context, link transport.Link) error {
	w, r, err := link.OpenBi(ctx)
	if err != nil {
		return err
	}
	abort := func() {
		w.Reset(transport.CodeCanceled)
		r.Stop(transport.CodeCanceled)
	}
	defer context.AfterFunc(ctx, abort)()
	err = c.writeRequest(w)
	_, answeredEarly := errors.AsType[*transport.StopError](err)
	if err == nil || answeredEarly {
		err = c.readResponse(r)
	}
	if err != nil {
		abort()
	}
	return err
}

func (c *caller) writeRequest(stream transport.SendStream) error {
	w := progressWriter{stream, c}
	if _, err := w.Write(c.frame); err != nil {
		return err
	}
	if c.snapshotBytes > 0 {
		if sent, err := io.CopyN(w, c.snapshot, c.snapshotBytes); err != nil {
			return fmt.Errorf("send snapshot: after %d of %d bytes: %w", sent, c.snapshotBytes, err)
		}
		// The follower answers only after it has restored its state machine.
		periods := time.Duration(1 + c.snapshotBytes/restoreBytes)
		c.watchdog.Reset(c.timeout * min(periods, math.MaxInt64/c.timeout))
	}
	return stream.CloseWrite()
}

func (c *caller) readResponse(r io.Reader) error {
	h, err := readHead(r, maxResponseBytes)
	if err != nil {
		return err
	}
	body, err := readBytes(r, h.bodyBytes)
	if err != nil {
		return err
	}
	if err := readEnd(r); err != nil {
		return err
	}
	if h.kind == kindError {
		return fmt.Errorf("the peer answered: %s", body)
	}
	if h.kind != c.kind {
		return fmt.Errorf("%w: a response of kind %d to a request of kind %d", errMalformed, h.kind, c.kind)
	}
	if err := decode(body, c.response); err != nil {
		return err
	}
	header := c.response.GetRPCHeader()
	if len(header.ID) == 0 && len(header.Addr) == 0 {
		return nil // Raft leaves the header of some responses empty
	}
	return c.peer.checkSender(header)
}

// progressWriter restarts a caller's watchdog whenever the stream accepts data.
type progressWriter struct {
	stream io.Writer
	caller *caller
}

func (w progressWriter) Write(p []byte) (written int, err error) {
	for chunk := range slices.Chunk(p, progressBytes) {
		n, err := w.stream.Write(chunk)
		written += n
		if err != nil {
			return written, err
		}
		w.caller.watchdog.Reset(w.caller.timeout)
	}
	return written, nil
}
