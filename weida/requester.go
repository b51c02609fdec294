package weida

import (
	"context"
	"slices"
	"time"

	"github.com/weir-agent/weir/weida/internal/message"
	"github.com/weir-agent/weir/weida/session"
)

// Requester sends requests to its connected peers, round-robin. Any number of requests may be in
// flight. It is safe for concurrent use.
type Requester struct{ links }

// Requester returns an unconnected Requester. The caller must close it.
func (rt *Runtime) Requester(tlsConf ClientTLS) *Requester {
	return &Requester{rt.requestLinks(tlsConf)}
}

// requestLinks returns links with receipts disabled, since a reply makes a receipt redundant.
func (rt *Runtime) requestLinks(tlsConf ClientTLS) links {
	set := rt.dialler.NewPeers(tlsConf)
	set.NoReceipts = true
	return links{set}
}

// Open is like Peer.OpenBi, except that the request has no receipt: Receipt.Wait always fails.
func (r *Requester) Open(ctx context.Context, meta Meta) (*OutgoingTransfer, *ReplyStream, error) {
	t, reply, err := r.set.OpenBi(ctx, &message.Outgoing{Meta: meta}, false)
	return t, reply, message.Opened(err)
}

// Request sends a complete request and returns the reply as soon as its header arrives. Canceling
// ctx cancels both. A body over 64 KiB is copied, because it may still be in flight when Request
// returns; use Open to stream without copying.
//
// Besides the errors of Open, it returns a *ReplyError if the replier refuses, ErrConnectionLost if
// the link closes before the request is fully sent, and ErrIndeterminate if it closes afterwards.
func (r *Requester) Request(ctx context.Context, meta Meta, body []byte) (*IncomingTransfer, error) {
	out, body := message.WithBody(meta, body)
	if len(body) > session.InlineRequest {
		body = slices.Clone(body)
	}
	begun := time.Now()
	for {
		t, reply, err := r.set.OpenBi(ctx, &out, false)
		if err != nil {
			return nil, message.Opened(err)
		}
		in, retry, err := session.Request(t, reply, body, begun)
		if !retry { // otherwise retry on another peer, or on this one after its restart
			return in, err
		}
	}
}
