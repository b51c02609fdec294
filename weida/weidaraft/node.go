// Package weidaraft is a transport for github.com/hashicorp/raft v1.7 over weida's QUIC connections.
//
// A [Node] owns one UDP socket, and keeps one connection to each other node. All of its Raft groups
// share those connections, each with its own [Node.Transport]. Every RPC and snapshot has its own stream,
// so none waits for another.
//
// Nodes authenticate each other with mutual TLS, and a server's ID is the fingerprint of its key. Use
// [Server] for the entries of a Raft configuration. docs/weida/raft.md has the guide and the wire format,
// and the directory kvstore has a complete program.
package weidaraft

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/transport/quictransport"
)

const (
	alpn = "weida-raft/0"

	defaultTimeout     = 10 * time.Second
	defaultMaxRPCBytes = 16 << 20
	lowestMaxRPCBytes  = 64 << 10
	highestMaxRPCBytes = 1 << 30

	maxGroups = 1024
	// maxStreams leaves each group a heartbeat, an append or a snapshot, and two votes.
	maxStreams = 4 * maxGroups
	// maxSnapshots limits the concurrent snapshots to one node. Only snapshots can stay unread, and together
	// they fill at most a quarter of the connection's window, so they cannot block a heartbeat.
	maxSnapshots     = 8
	streamWindow     = 1 << 20
	connectionWindow = 4 * maxSnapshots * streamWindow
)

// Options configures a Node. Only Identity is required.
type Options struct {
	// Identity is the node's key. It must be the same after a restart; see weida.OpenIdentityDir. It is read
	// once, by NewNode.
	Identity weida.IdentitySource
	// Members lists the keys of the nodes that this node talks to. It may include the node's own key.
	Members []weida.Fingerprint
	// Advertise is the host:port at which other nodes reach this node. The default is the socket's address,
	// which then must not be a wildcard.
	Advertise string
	// Timeout fails an RPC that makes no progress for this long, 10 s by default. A connection that is silent
	// for half as long is replaced.
	Timeout time.Duration
	// MaxRPCBytes limits an RPC, not counting a snapshot's data. It is 64 KiB to 1 GiB, 16 MiB by default, and
	// must be the same on all nodes. A larger batch of log entries is split. A single entry cannot be, so keep
	// the commands that you apply at least 1 KiB below the limit.
	MaxRPCBytes int
	// Log receives the keys that the node refuses, at most one line in ten seconds. The default is slog.Default.
	Log *slog.Logger
}

// withDefaults fills in the defaults and validates the result.
func (o Options) withDefaults(socket net.Addr) (Options, error) {
	o.Advertise = cmp.Or(o.Advertise, socket.String())
	o.Timeout = cmp.Or(o.Timeout, defaultTimeout)
	o.MaxRPCBytes = cmp.Or(o.MaxRPCBytes, defaultMaxRPCBytes)
	o.Log = cmp.Or(o.Log, slog.Default())
	advertised, err := parseAddress(Server(weida.Fingerprint{}, o.Advertise).Address)
	switch {
	case o.Identity == nil:
		return o, errors.New("option Identity is not set; get one from weida.OpenIdentityDir")
	case err != nil || net.ParseIP(advertised.Host).IsUnspecified():
		return o, fmt.Errorf("other nodes cannot dial %q; set Advertise to this node's host:port", o.Advertise)
	case o.Timeout < 0:
		return o, fmt.Errorf("option Timeout is %v; it must not be negative", o.Timeout)
	case o.MaxRPCBytes < lowestMaxRPCBytes || o.MaxRPCBytes > highestMaxRPCBytes:
		return o, fmt.Errorf("option MaxRPCBytes is %d; it must be 64 KiB to 1 GiB", o.MaxRPCBytes)
	}
	return o, nil
}

// Node connects the Raft groups of one process to those of other nodes. It is safe for concurrent use.
type Node struct {
	options  Options
	identity *weida.Identity
	listener *quictransport.Listener

	ctx    context.Context // canceled by Close
	cancel context.CancelCauseFunc
	tasks  sync.WaitGroup

	mu     sync.RWMutex
	peers  map[weida.Fingerprint]*peer // one for each member
	groups map[string]*group
}

// NewNode accepts and dials connections on a UDP socket, such as one from net.ListenPacket. It takes
// ownership of the socket, even on error. The caller must close the node.
func NewNode(socket net.PacketConn, o Options) (*Node, error) {
	n := &Node{peers: make(map[weida.Fingerprint]*peer), groups: make(map[string]*group)}
	n.ctx, n.cancel = context.WithCancelCause(context.Background())
	if err := n.listen(socket, o); err != nil {
		n.cancel(err)
		_ = socket.Close() // the listener may have closed it already
		return nil, fmt.Errorf("start raft node: %w", err)
	}
	n.tasks.Go(n.accept)
	return n, nil
}

func (n *Node) listen(socket net.PacketConn, o Options) (err error) {
	n.options, err = o.withDefaults(socket.LocalAddr())
	if err != nil {
		return err
	}
	n.identity, err = o.Identity.Current()
	if err != nil {
		return err
	}
	resetKey, err := n.identity.ResetKey()
	if err != nil {
		return err
	}
	tlsConfig, err := weida.ServerTLS{Identity: n.identity, Gate: &gate{node: n}}.Config()
	if err != nil {
		return err
	}
	n.SetMembers(o.Members...)
	timeout := n.options.Timeout
	n.listener, err = quictransport.Listen(socket, tlsConfig, quictransport.ListenConfig{
		ResetKey: resetKey,
		Config: quictransport.Config{
			Protocol: alpn, NoReceipts: true, MaxBidiStreams: maxStreams, MaxUniStreams: -1,
			StreamReceiveWindow: streamWindow, ConnectionReceiveWindow: connectionWindow,
			HandshakeTimeout: timeout / 2, IdleTimeout: timeout / 2, KeepAlive: timeout / 10, SilenceTimeout: -1,
		},
	})
	return err
}

// accept passes incoming connections to their peers until the node closes.
func (n *Node) accept() {
	for {
		link, err := n.listener.Accept(n.ctx)
		if err != nil {
			return
		}
		p, err := n.peer(link.Info().Peer.Key)
		if err != nil { // it was removed during its handshake
			disconnect(link)
			continue
		}
		p.adopt(link)
	}
}

func (n *Node) peer(key weida.Fingerprint) (*peer, error) {
	n.mu.RLock()
	defer n.mu.RUnlock()
	if p := n.peers[key]; p != nil {
		return p, nil
	}
	return nil, notAMember(key)
}

func notAMember(key weida.Fingerprint) error {
	return fmt.Errorf("%v is not a member; add it to Options.Members or call SetMembers", key)
}

// SetMembers replaces Options.Members, and disconnects the nodes that are no longer listed. Call it on
// every node before adding a server to a group, and after removing a server from all groups.
func (n *Node) SetMembers(keys ...weida.Fingerprint) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for key, p := range n.peers {
		if !slices.Contains(keys, key) {
			p.remove()
			delete(n.peers, key)
		}
	}
	for _, key := range keys {
		if n.peers[key] == nil {
			n.peers[key] = newPeer(n, key)
		}
	}
}

// Transport returns the transport of one Raft group, to pass to raft.NewRaft. The group has the same name on
// all nodes, of 1 to 255 bytes. A node has at most 1,024 groups.
//
// The result also implements raft.WithPreVote and raft.WithClose. Waiting for Raft.Shutdown closes it, which
// frees the name and leaves the other groups running.
func (n *Node) Transport(name string) (raft.Transport, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case n.ctx.Err() != nil:
		return nil, raft.ErrTransportShutdown
	case name == "" || len(name) > maxGroupBytes:
		return nil, fmt.Errorf("open raft group: the name has %d bytes; it must have 1 to %d", len(name), maxGroupBytes)
	case n.groups[name] != nil:
		return nil, fmt.Errorf("open raft group %q: it is already open on this node; close it first", name)
	case len(n.groups) >= maxGroups:
		return nil, fmt.Errorf("open raft group %q: the node has reached its limit of %d groups", name, maxGroups)
	}
	g := &group{node: n, name: name, rpcs: make(chan raft.RPC)}
	g.ctx, g.cancel = context.WithCancelCause(n.ctx)
	n.groups[name] = g
	return g, nil
}

func (n *Node) group(name string) (*group, error) {
	n.mu.RLock()
	defer n.mu.RUnlock()
	if g := n.groups[name]; g != nil {
		return g, nil
	}
	return nil, fmt.Errorf("there is no group %q on this node", name)
}

// Close fails the RPCs in progress, and closes the connections and the socket. It is idempotent.
func (n *Node) Close() error {
	n.cancel(raft.ErrTransportShutdown)
	n.SetMembers()
	err := n.listener.Close()
	n.tasks.Wait()
	return errors.Join(err, n.listener.Wait(context.Background()))
}
