package weidaraft

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"sync"

	"golang.org/x/sync/semaphore"

	"github.com/weir-agent/weir/internal/base/event"
	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/transport"
)

// bufferedRPCs is the memory for one peer's requests, in units of Options.MaxRPCBytes.
const bufferedRPCs = 16

// peer keeps the connection to one member. Either node dials when it has none, and both send on it.
//
// If both dial at once, the connection from the lower key wins, and the node with the higher key closes its
// own. The other node must not close it: its winning connection may be a dead one from before a restart.
type peer struct {
	node      *Node
	id        string // the fingerprint of its key
	key       weida.Fingerprint
	snapshots *semaphore.Weighted // outgoing snapshots
	memory    *semaphore.Weighted // bytes of incoming requests

	ctx    context.Context // canceled when it stops being a member
	cancel context.CancelCauseFunc

	mu                sync.Mutex
	dialled, accepted transport.Link // the latest of each kind, or nil
	dialling          bool
	failedDials       int
	dialErr           error       // of the last failed dial
	changed           event.Event // fires on a new link and at the end of a dial
}

func newPeer(n *Node, key weida.Fingerprint) *peer {
	p := &peer{
		node: n, id: key.String(), key: key,
		snapshots: semaphore.NewWeighted(maxSnapshots),
		memory:    semaphore.NewWeighted(bufferedRPCs * int64(n.options.MaxRPCBytes)),
	}
	p.ctx, p.cancel = context.WithCancelCause(n.ctx)
	return p
}

// remove disconnects the peer. The lock ensures that it starts no task afterwards.
func (p *peer) remove() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.cancel(notAMember(p.key))
}

func isOpen(link transport.Link) bool { return link != nil && link.Err() == nil }

func disconnect(link transport.Link) {
	link.Close(transport.CodeShutdown, "the node is stopping or has removed this member")
}

// connect returns the connection to the peer. Concurrent callers share one dial.
func (p *peer) connect(ctx context.Context, address weida.Address) (transport.Link, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	failedBefore := p.failedDials
	for {
		switch {
		case p.ctx.Err() != nil:
			return nil, context.Cause(p.ctx)
		case isOpen(p.dialled):
			return p.dialled, nil
		case isOpen(p.accepted):
			return p.accepted, nil
		case p.failedDials != failedBefore:
			return nil, p.dialErr
		case ctx.Err() != nil:
			return nil, context.Cause(ctx)
		case !p.dialling:
			p.dialling = true
			p.node.tasks.Go(func() { p.endDial(p.dial(address, failedBefore)) })
		}
		changed := p.changed.Next()
		p.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
		}
		p.mu.Lock()
	}
}

// dial makes one attempt to connect. Successive attempts try the IP addresses of a host name in turn.
func (p *peer) dial(address weida.Address, attempt int) (transport.Link, error) {
	n := p.node
	ctx, cancel := context.WithTimeout(p.ctx, n.options.Timeout)
	defer cancel()
	tlsConfig, err := weida.ClientTLS{Identity: n.identity}.Config(address)
	if err != nil {
		return nil, err
	}
	family := "ip"
	if local, ok := n.listener.Addr().(*net.UDPAddr); ok && local.IP.To4() != nil {
		family = "ip4"
	}
	ips, err := net.DefaultResolver.LookupNetIP(ctx, family, address.Host)
	if err != nil {
		return nil, err
	}
	target := netip.AddrPortFrom(ips[attempt%len(ips)].Unmap(), address.Port)
	return n.listener.Dial(ctx, net.UDPAddrFromAddrPort(target), tlsConfig)
}

func (p *peer) endDial(link transport.Link, err error) {
	if err == nil {
		p.adopt(link)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if err == nil {
		err = link.Err() // a refusal of this node's key arrives just after the handshake
	}
	if err != nil && !isOpen(p.accepted) {
		p.failedDials++
		p.dialErr = fmt.Errorf("connect: %w", err)
	}
	p.dialling = false
	p.changed.Broadcast()
}

// adopt serves a new connection, and closes the connections that it makes redundant.
func (p *peer) adopt(link transport.Link) {
	p.node.tasks.Go(func() { p.serve(link) })
	var redundant []transport.Link
	p.mu.Lock()
	if link.Info().Dialled {
		p.dialled = link
	} else {
		redundant = append(redundant, p.accepted) // the peer dials only when it has lost its connection
		p.accepted = link
	}
	peerWins := p.id < p.node.identity.String()
	if peerWins && isOpen(p.accepted) {
		redundant = append(redundant, p.dialled)
		p.dialled = nil
	}
	p.changed.Broadcast()
	p.mu.Unlock()
	for _, old := range redundant {
		if old != nil {
			old.Close(transport.CodeNoError, "replaced by another connection")
		}
	}
}
