package weidaraft

import (
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weir-agent/weir/weida/transport"
)

// smallRPCBytes is the size up to which only maxStreams limits a peer's requests, so that heartbeats and
// votes pass when its memory is used up.
const smallRPCBytes = 4 << 10

var (
	errBusy      = errors.New("too many bytes of this node's RPCs are waiting; try again later")
	errAbandoned = errors.New("the caller has abandoned the RPC")
)

// serve answers the RPCs on a connection until it closes or the peer is removed.
func (p *peer) serve(link transport.Link) {
	defer disconnect(link)
	for {
		w, r, err := link.AcceptBi(p.ctx)
		if err != nil || p.ctx.Err() != nil {
			return
		}
		p.node.tasks.Go(func() { p.answer(w, r) })
	}
}

// answer serves one exchange. An error fails only this RPC, because other groups share the connection.
func (p *peer) answer(w transport.SendStream, r transport.ReceiveStream) {
	frame, err := p.handle(newTimedReader(r, p.node.options.Timeout), w.Done())
	if err != nil {
		frame = errorFrame(err)
	}
	r.Stop(transport.CodeRejected) // it has no effect if the request was read to its end
	if _, err := w.Write(frame); err == nil {
		_ = w.CloseWrite() // it fails only if the caller is gone
	}
}

// handle reads and checks a request, and returns the frame of Raft's response.
func (p *peer) handle(r io.Reader, abandoned <-chan struct{}) ([]byte, error) {
	h, err := readHead(r, p.node.options.MaxRPCBytes)
	if err != nil {
		return nil, err
	}
	request, err := newRequest(h.kind)
	if err != nil {
		return nil, err
	}
	g, err := p.node.group(h.group)
	if err != nil {
		return nil, err
	}
	if h.bodyBytes > smallRPCBytes {
		// Waiting for memory would leave data unread, and fill the window that heartbeats need.
		if !p.memory.TryAcquire(int64(h.bodyBytes)) {
			return nil, errBusy
		}
		defer p.memory.Release(int64(h.bodyBytes))
	}
	body, err := readBytes(r, h.bodyBytes)
	if err != nil {
		return nil, err
	}
	if err := decode(body, request); err != nil {
		return nil, err
	}
	if err := p.checkRequest(request); err != nil {
		return nil, err
	}
	rpc := raft.RPC{Command: request}
	if install, ok := request.(*raft.InstallSnapshotRequest); ok {
		rpc.Reader = &snapshotReader{stream: r, left: install.Size}
	} else if err := readEnd(r); err != nil {
		return nil, err
	}
	response, err := g.dispatch(rpc, abandoned)
	if err != nil {
		return nil, err
	}
	return encodeFrame(h.kind, "", response, maxResponseBytes)
}

// dispatch passes an RPC to Raft and waits for the response, which never comes if Raft is shutting down.
func (g *group) dispatch(rpc raft.RPC, abandoned <-chan struct{}) (any, error) {
	responses := make(chan raft.RPCResponse, 1) // Raft must not block if the caller is gone
	rpc.RespChan = responses
	consumer := g.rpcs
	if g.handleHeartbeat(rpc) {
		consumer = nil
	}
	for {
		select {
		case consumer <- rpc:
			consumer = nil
		case r := <-responses:
			return r.Response, r.Error
		case <-abandoned:
			return nil, errAbandoned
		case <-g.ctx.Done():
			return nil, raft.ErrTransportShutdown
		}
	}
}

// timedReader fails a read that gets no data within the timeout. Raft reads a snapshot in its main loop, so
// a stalled sender would otherwise stop the follower.
type timedReader struct {
	stream   io.Reader
	timeout  time.Duration
	watchdog *time.Timer
}

func newTimedReader(stream transport.ReceiveStream, timeout time.Duration) *timedReader {
	watchdog := time.AfterFunc(timeout, func() { stream.Stop(transport.CodeCanceled) })
	return &timedReader{stream: stream, timeout: timeout, watchdog: watchdog}
}

func (r *timedReader) Read(p []byte) (int, error) {
	r.watchdog.Reset(r.timeout)
	n, err := r.stream.Read(p)
	if !r.watchdog.Stop() {
		return n, errTimeout
	}
	return n, err
}

// snapshotReader returns io.EOF only if the stream ends after exactly the declared size.
type snapshotReader struct {
	stream io.Reader
	left   int64
}

func (r *snapshotReader) Read(p []byte) (int, error) {
	n, err := r.stream.Read(p)
	r.left -= int64(n)
	switch {
	case r.left < 0:
		return 0, fmt.Errorf("%w: the snapshot is longer than its declared size", errMalformed)
	case r.left > 0 && errors.Is(err, io.EOF):
		return n, fmt.Errorf("%w: the snapshot is shorter than its declared size", errMalformed)
	}
	return n, err
}
