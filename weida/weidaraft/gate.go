package weidaraft

import (
	"crypto/x509"
	"net"
	"sync"
	"time"

	"github.com/weir-agent/weir/weida"
)

// refusalLogInterval keeps a node that redials, or a stranger with many keys, from flooding the log output.
const refusalLogInterval = 10 * time.Second

// gate fails the TLS handshake of a node that is not a member.
type gate struct {
	node *Node

	mu         sync.Mutex
	lastLogged time.Time
	unlogged   int // refusals since then
}

func (g *gate) Admit(key weida.Fingerprint, _ []*x509.Certificate) error {
	if _, err := g.node.peer(key); err != nil {
		return refusal{err, g, key}
	}
	return nil
}

// refusal is the error of a gate. The listener calls RefusedAt; see weida.ServerTLS.Gate.
type refusal struct {
	error
	gate *gate
	key  weida.Fingerprint
}

func (r refusal) RefusedAt(remote net.Addr) {
	g := r.gate
	g.mu.Lock()
	defer g.mu.Unlock()
	if time.Since(g.lastLogged) < refusalLogInterval {
		g.unlogged++
		return
	}
	g.node.options.Log.Warn("refused a Raft node that is not a member; to allow it, add its key with SetMembers",
		"key", r.key.String(), "remote", remote.String(), "unlogged_refusals", g.unlogged)
	g.lastLogged = time.Now()
	g.unlogged = 0
}
