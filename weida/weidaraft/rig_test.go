package weidaraft

import (
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weir-agent/weir/internal/test/simnet"
	"github.com/weir-agent/weir/weida"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func wantError(t testing.TB, err error, text string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		t.Errorf("got the error %v, want %q", err, text)
	}
}

// machine is a node on a simulated network, which a test can partition and restart.
type machine struct {
	*Node
	raft.Server
	t       *testing.T
	network *simnet.Network
	addr    net.Addr
	key     weida.Fingerprint
	config  Options
	cut     atomic.Bool
}

// simulate runs a test on three machines in simulated time, so that a slow CPU causes no timeouts.
func simulate(t *testing.T, test func(t *testing.T, a, b, c *machine)) {
	synctest.Test(t, func(t *testing.T) {
		network := simnet.New(1, simnet.Conditions{Delay: time.Millisecond})
		var machines [3]*machine
		members := make([]weida.Fingerprint, len(machines))
		for i := range machines {
			identity, err := weida.GenerateIdentity()
			must(t, err)
			members[i] = identity.Fingerprint()
			socket := network.Listen()
			must(t, socket.Close())
			machines[i] = &machine{
				Server: Server(members[i], socket.LocalAddr().String()),
				t:      t, network: network, addr: socket.LocalAddr(), key: members[i],
				config: Options{
					Identity: identity, Members: members,
					MaxRPCBytes: lowestMaxRPCBytes, Log: slog.New(slog.DiscardHandler),
				},
			}
		}
		for _, m := range machines {
			m.boot()
			defer func() { must(t, m.Close()) }()
		}
		test(t, machines[0], machines[1], machines[2])
	})
}

func (m *machine) boot() {
	socket, err := m.network.ListenAt(m.addr)
	must(m.t, err)
	m.cut.Store(false)
	m.Node, err = NewNode(cuttable{socket, &m.cut}, m.config)
	must(m.t, err)
}

// crash stops the node without telling its peers.
func (m *machine) crash() {
	m.cut.Store(true)
	must(m.t, m.Close())
}

func (m *machine) open(name string) *group {
	g, err := m.Transport(name)
	must(m.t, err)
	return g.(*group)
}

func (m *machine) header() raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(m.ID), Addr: []byte(m.Address)}
}

// beating opens a group that answers only heartbeats, with the given term.
func (m *machine) beating(name string, term uint64) *group {
	g := m.open(name)
	g.SetHeartbeatHandler(func(rpc raft.RPC) { rpc.Respond(&raft.AppendEntriesResponse{Term: term}, nil) })
	return g
}

// beat sends a heartbeat from one of m's groups, and returns the term in the response.
func (m *machine) beat(g *group, to *machine) (uint64, error) {
	var response raft.AppendEntriesResponse
	err := g.AppendEntries(to.ID, to.Address, &raft.AppendEntriesRequest{RPCHeader: m.header(), Term: 1}, &response)
	return response.Term, err
}

func (m *machine) mustBeat(g *group, to *machine) {
	m.t.Helper()
	_, err := m.beat(g, to)
	must(m.t, err)
}

// consume stands in for Raft's main loop.
func consume(g *group, handle func(raft.RPC) (any, error)) {
	go func() {
		for {
			select {
			case rpc := <-g.Consumer():
				rpc.Respond(handle(rpc))
			case <-g.ctx.Done():
				return
			}
		}
	}()
}

func connections(n *Node) (count int) {
	for _, p := range n.peers {
		p.mu.Lock()
		if isOpen(p.dialled) {
			count++
		}
		if isOpen(p.accepted) {
			count++
		}
		p.mu.Unlock()
	}
	return count
}

// cuttable drops all packets while cut is set.
type cuttable struct {
	net.PacketConn
	cut *atomic.Bool
}

func (c cuttable) WriteTo(p []byte, to net.Addr) (int, error) {
	if c.cut.Load() {
		return len(p), nil
	}
	return c.PacketConn.WriteTo(p, to)
}

func (c cuttable) ReadFrom(p []byte) (int, net.Addr, error) {
	for {
		n, from, err := c.PacketConn.ReadFrom(p)
		if err != nil || !c.cut.Load() {
			return n, from, err
		}
	}
}
