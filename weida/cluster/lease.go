//go:build cluster

package cluster

import (
	"context"
	"io"
	"strconv"

	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/internal/lease"
)

// holdLease opens a route for as long as the owner allows it; see package lease. A route whose lease is refused or
// recalled stays closed, and the owner's next term replaces it.
func (e *proxy) holdLease(r *route) {
	select {
	case <-r.connected:
	case <-r.ctx.Done():
		return
	}
	meta := weida.Meta{Extensions: []weida.Extension{{Key: lease.Extension, Value: strconv.FormatUint(r.term, 10)}}}
	granted, err := acquireLease(r, meta)
	if err == nil {
		e.setOpen(r, true)
		stop := context.AfterFunc(r.termCtx, granted.cancel)
		_, _ = io.Copy(io.Discard, granted.reply) // any end of the reply is the end of the lease
		stop()
		granted.cancel()
		e.setOpen(r, false)
	}
	r.endTerm()
	r.users.Wait(r.ctx)
	releaseLease(r, meta) // also after an error, which may have followed the grant
}

func (e *proxy) setOpen(r *route, open bool) {
	e.node.mu.Lock()
	r.open = open
	e.node.mu.Unlock()
	e.changed.Broadcast()
}

// grant is the open reply to the request for a lease.
type grant struct {
	reply  io.Reader
	cancel context.CancelFunc
}

func acquireLease(r *route, meta weida.Meta) (g grant, err error) {
	ctx, cancel := context.WithCancel(r.ctx)
	defer func() {
		if err != nil {
			cancel()
		}
	}()
	meta.Needs = lease.Capability
	request, replies, err := r.peer.OpenBi(ctx, meta)
	if err != nil {
		return grant{}, err
	}
	_, _ = request.Finish() // the reply has the outcome
	reply, err := replies.Recv()
	if err != nil {
		return grant{}, err
	}
	return grant{reply, cancel}, nil
}

// releaseLease fails only with the link, which ends the lease too.
func releaseLease(r *route, meta weida.Meta) {
	out, err := r.peer.Open(r.ctx, meta)
	if err != nil {
		return
	}
	if receipt, err := out.Finish(); err == nil {
		receipt.Discard()
	}
}
