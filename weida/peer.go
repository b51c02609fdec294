package weida

import (
	"context"
	"time"

	"github.com/weir-agent/weir/weida/internal/message"
	"github.com/weir-agent/weir/weida/internal/redial"
	"github.com/weir-agent/weir/weida/transport"
)

// links implements the methods shared by dialling endpoints.
type links struct{ set *redial.Peers }

// Connect dials url and waits for negotiation to complete. If the link is later lost, it is
// redialled according to Options.Reconnect, and the peer must present the same key. If the first
// dial fails, Connect returns the error and does not retry. Connecting to the same address again is
// a no-op unless redialling has given up.
func (l links) Connect(ctx context.Context, url string) error { return l.set.Connect(ctx, url) }

// Disconnect closes the link to url and stops redialling it. It first waits up to a second for
// the peer to read what was sent.
func (l links) Disconnect(url string) error {
	l.flush(url)
	return l.set.Disconnect(url)
}

// flushTimeout is how long closing a link waits for the peer to read what was sent.
const flushTimeout = time.Second

// flush prepares the link to url for closing, or all links if url is empty.
func (l links) flush(url string) {
	ctx, cancel := context.WithTimeout(context.Background(), flushTimeout)
	defer cancel()
	live, _, _ := l.set.Targets() // an error means there are no links
	for _, peer := range live {
		if url == "" || url == peer.URL {
			peer.Conn.Flush(ctx)
		}
	}
}

// PeerCount returns the number of live links.
func (l links) PeerCount() int { return l.set.Live() }

// Events returns a reader for future link events.
func (l links) Events() *Events { return l.set.Events() }

// Close disconnects all links. It waits up to a second for the peers to read the messages and settlements
// that were sent, and then fails any transfers in flight. It is idempotent and always returns nil.
func (l links) Close() error {
	l.flush("")
	l.set.Close(transport.CodeNoError, "")
	return nil
}

// Peer opens transfers and exchanges to its connected peers, round-robin. It is the low-level
// dialling endpoint; Requester and Pusher add a messaging pattern. It is safe for concurrent use.
type Peer struct{ links }

// Peer returns an unconnected Peer. The caller must close it.
func (rt *Runtime) Peer(tlsConf ClientTLS) *Peer { return &Peer{links{rt.dialler.NewPeers(tlsConf)}} }

// Open opens a one-way transfer to the next live peer, waiting if all are down. Canceling ctx
// cancels the transfer.
//
// It returns ErrNotConnected if Connect never succeeded. If Options.SendTimeout expires or
// redialling has given up on every peer, it returns the most recent ConnectionLostError.
func (p *Peer) Open(ctx context.Context, meta Meta) (*OutgoingTransfer, error) {
	t, err := p.set.Open(ctx, &message.Outgoing{Meta: meta})
	return t, message.Opened(err)
}

// OpenBi is like Open but opens an exchange. The caller may write the request and receive the reply
// concurrently.
func (p *Peer) OpenBi(ctx context.Context, meta Meta) (*OutgoingTransfer, *ReplyStream, error) {
	t, r, err := p.set.OpenBi(ctx, &message.Outgoing{Meta: meta}, true)
	return t, r, message.Opened(err)
}
