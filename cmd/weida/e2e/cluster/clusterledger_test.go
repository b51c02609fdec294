//go:build cluster && linux

package cluster

import (
	"net"
	"slices"
	"testing"

	"github.com/weir-agent/weir/cmd/weida/e2e/internal/weidatest"
)

// newClients starts the producers and one consumer per node. They dial from socket.
func newClients(
	t *testing.T,
	nodes []*weidatest.ClusterNode,
	queue string,
	producers int,
	socket net.PacketConn,
) *weidatest.Clients {
	t.Helper()
	return weidatest.NewPipelineClients(t, nodes, queue, queue, producers, socket)
}

// nodeExcept returns a node that is not in excluded.
func nodeExcept(nodes []*weidatest.ClusterNode, excluded ...*weidatest.ClusterNode) *weidatest.ClusterNode {
	return nodes[slices.IndexFunc(nodes, func(n *weidatest.ClusterNode) bool { return !slices.Contains(excluded, n) })]
}
