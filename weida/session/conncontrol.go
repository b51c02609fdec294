package session

import (
	"context"
	"errors"

	"github.com/weir-agent/weir/weida/transport"
)

// sendFrame sends frame on its own one-way stream.
func (c *Conn) sendFrame(ctx context.Context, frame []byte) error {
	s, err := c.Link.OpenUni(ctx)
	if err != nil {
		return err
	}
	if _, err := s.Write(frame); err != nil {
		return err
	}
	return s.CloseWrite()
}

// FrameReceipt signals that the peer has received a frame. It uses the transport's receipt or, on
// local links, where receipts complete immediately, the end of the stream. The zero value is
// already settled.
type FrameReceipt struct {
	receipt *transport.Receipt
	retired <-chan struct{}
}

// Wait waits until the peer has received or refused the frame, the link closes or ctx is done.
func (h FrameReceipt) Wait(ctx context.Context) error {
	switch {
	case h.retired != nil:
		select {
		case <-h.retired:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	case h.receipt != nil:
		if err := h.receipt.Wait(ctx); ctx.Err() != nil {
			return err
		}
	}
	return nil
}

// Settled reports whether Wait would return immediately.
func (h FrameReceipt) Settled() bool {
	switch {
	case h.retired != nil:
		select {
		case <-h.retired:
			return true
		default:
			return false
		}
	case h.receipt != nil:
		settled, _ := h.receipt.Settled()
		return settled
	}
	return true
}

// SendControl sends frame on its own one-way stream and returns its receipt. A stop from the peer
// is not an error: the peer has read all it needs.
func (c *Conn) SendControl(ctx context.Context, frame []byte) (FrameReceipt, error) {
	s, err := c.Link.OpenUni(ctx)
	if err != nil {
		return FrameReceipt{}, err
	}
	var h FrameReceipt
	if local, ok := s.(transport.Retiring); ok {
		h.retired = local.Retired()
	} else if receipt, err := s.Receipt(); err == nil {
		h.receipt = receipt
	}
	if _, err = s.Write(frame); err == nil {
		err = s.CloseWrite()
	}
	if _, stopped := errors.AsType[*transport.StopError](err); stopped {
		err = nil
	}
	return h, err
}
