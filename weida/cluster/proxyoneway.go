//go:build cluster

package cluster

import (
	"context"
	"errors"
	"io"

	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/broker"
	"github.com/weir-agent/weir/weida/internal/order"
)

// handleOneWay forwards a one-way message. It is called sequentially for each link, and first waits until the whole of
// the previous message is sent, which preserves order. While there is no owner or the queue is full, the message and
// its producer block, because the producer might not notice a refusal.
func (e *proxy) handleOneWay(ctx context.Context, in *weida.IncomingTransfer) {
	if publish, _ := e.rights(); !publish(in.Peer()) {
		closeTransfer(in)
		return
	}
	if !e.awaitRoom(ctx, in) {
		closeTransfer(in)
		return
	}
	place, passed := e.line.Join(in.Gone(), in.Gone())
	e.node.work.Go(func() {
		defer func() { <-e.forwarding }()
		defer closeTransfer(in)
		select {
		case <-in.Gone():
			// Join gives up when the link closes. No body can stall on a closed link, so it is safe to wait here.
			if passed != nil {
				<-passed
			}
		default:
		}
		body := &bodyReader{from: placeReader{in, place}}
		head, err := body.readHead(in.Meta().ContentLen.Value)
		var r *route
		var out *weida.OutgoingTransfer
		if err == nil {
			r, out, err = e.forwardOneWay(ctx, in, head, body)
		}
		place.Leave()
		if err == nil {
			relayReports(r.reportCtx, out.Cursors(), in.Reporter())
		}
		if err != nil {
			e.node.opts.Log.Debug("a message was not forwarded", "queue", e.path, "error", err)
		}
	})
}

// awaitRoom takes a place among the messages being forwarded. It waits for one only while the producer is connected.
func (e *proxy) awaitRoom(ctx context.Context, in *weida.IncomingTransfer) bool {
	select {
	case e.forwarding <- struct{}{}:
		return true
	default:
	}
	select {
	case e.forwarding <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	case <-in.Gone():
		return false
	}
}

// placeReader reads a body from its producer. The time between reads is the owner's, so it is no stall.
type placeReader struct {
	from  io.Reader
	place *order.Place
}

func (r placeReader) Read(p []byte) (int, error) {
	r.place.IsReading.Store(true)
	defer r.place.IsReading.Store(false)
	return r.from.Read(p)
}

// closeTransfer refuses the unread part of a message and ends its report.
func closeTransfer(in *weida.IncomingTransfer) {
	_ = in.Close() // it always returns nil
	if r := in.Reporter(); r != nil {
		r.Finish()
	}
}

// open waits for a reachable owner and opens a one-way transfer to it. On success, the caller must call the
// route's done.
func (e *proxy) open(ctx context.Context, in *weida.IncomingTransfer) (*route, *weida.OutgoingTransfer, error) {
	meta, err := broker.Forward(in.Meta(), in.Peer())
	if err != nil {
		return nil, nil, err
	}
	for {
		r, err := e.owner(ctx)
		if err != nil {
			return nil, nil, err
		}
		out, err := r.peer.Open(ctx, meta)
		if err == nil {
			return r, out, nil
		}
		r.done()
		linkLost := r.ctx.Err() != nil || errors.Is(err, weida.ErrConnectionLost)
		if ctx.Err() != nil || !linkLost {
			return nil, nil, err
		}
	}
}

// forwardOneWay sends a message to the owner. The messages of all producers share one link and its receive window, and
// the owner reads one at a time. So they wait for a long one, which would never end if they filled the window.
func (e *proxy) forwardOneWay(ctx context.Context, in *weida.IncomingTransfer, head []byte, body *bodyReader) (
	*route, *weida.OutgoingTransfer, error,
) {
	turn, _ := e.toOwner.Join(nil, nil)
	r, out, err := e.open(ctx, in)
	if body.ended {
		turn.Leave()
	} else {
		defer turn.Leave()
		body.from = placeReader{body.from, turn}
	}
	if err != nil {
		return nil, nil, err
	}
	defer r.done()
	defer context.AfterFunc(r.ctx, out.Cancel)()
	return r, out, sendBody(out, head, body)
}

// sendBody writes and finishes a one-way message.
func sendBody(out *weida.OutgoingTransfer, head []byte, body *bodyReader) error {
	defer out.Cancel()
	_, err := out.Write(head)
	if err == nil && !body.ended {
		_, err = io.Copy(onlyWriter{out}, body)
	}
	if err != nil {
		return err
	}
	receipt, err := out.Finish()
	if err != nil {
		return err
	}
	receipt.Discard()
	return nil
}

// relayReports relays the owner's reports on a one-way message to its producer, if that has asked for any.
func relayReports(ctx context.Context, cursors *weida.Cursors, r *weida.Reporter) {
	if r == nil || cursors == nil {
		return
	}
	defer func() { _ = cursors.Close() }() // it always returns nil
	for {
		err := cursors.Changed(ctx)
		for level, offset := range cursors.Snapshot() {
			r.Report(level, offset)
		}
		if err != nil {
			return
		}
	}
}
