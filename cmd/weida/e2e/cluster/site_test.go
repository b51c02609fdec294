//go:build cluster

package cluster

import (
	"testing"

	"github.com/weir-agent/weir/cmd/weida/e2e/internal/weidatest"
)

// site is a cluster on which a test runs commands. One from newSite is under load, and lets the test follow
// docs/weida/cluster.md: its queue /orders has clients with a ledger, and /kept has a backlog that nobody consumes before
// the end.
type site struct {
	t       *testing.T
	nodes   []*weidatest.ClusterNode
	dir     string // has NAME/admin.sock for each node, as in the manual
	clients *weidatest.Clients
}

// idleSite starts three nodes without queues.
func idleSite(t *testing.T) *site {
	s := &site{t: t, nodes: weidatest.ThreeNodes(t)}
	weidatest.Configure(t, s.nodes)
	weidatest.LaunchAll(t, s.nodes)
	return s
}

func (s *site) try(args ...string) weidatest.Result {
	return weidatest.Run(s.t, nil, append(args, "--admin", s.nodes[0].Admin())...)
}

func (s *site) must(args ...string) {
	s.t.Helper()
	if r := s.try(args...); r.Code != 0 {
		s.t.Fatalf("%v: %s", args, r.Err)
	}
}
