//go:build cluster && faults && long && linux

package cluster

import (
	"testing"
	"time"

	"github.com/weir-agent/weir/cmd/weida/e2e/internal/weidatest"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/testclock"
)

// TestClusterUpgrade does a rolling upgrade under load.
func TestClusterUpgrade(t *testing.T) {
	t.Parallel()
	previous := launchtest.BuildRelease(t, launchtest.LastRelease, "cmd/weida", "-tags=cluster")
	nodes := weidatest.ThreeNodes(t)
	weidatest.Configure(t, nodes)
	for _, n := range nodes {
		n.Program = previous
	}
	weidatest.LaunchAll(t, nodes)
	c := newQueueClients(t, nodes)
	for _, n := range nodes {
		c.Ledger.AwaitProgress(t)
		n.P.MustStop()
		n.Program = weidatest.Binary(t)
		n.Launch(t)
		n.Ready(t)
		if r := weidatest.Run(t, nil, "queue", "list", "--wait", "1m", "--admin", n.Admin()); r.Code != 0 {
			t.Fatalf("%s is not up to date: %s", n.Name, r.Err)
		}
	}
	t.Log("all nodes have switched versions:", c.Ledger)
	c.Ledger.AwaitProgress(t)
	c.Finish(t)
}

// TestClusterClocks runs nodes whose clocks are days apart. Under load, it repeatedly steps the
// owner's clock and then forces a failover.
func TestClusterClocks(t *testing.T) {
	t.Parallel()
	clocked := testclock.Build(t, "cmd/weida", "-tags=cluster")
	const day = 24 * time.Hour
	nodes := weidatest.ThreeNodes(t)
	weidatest.Configure(t, nodes)
	clocks := map[*weidatest.ClusterNode]testclock.Clock{}
	for i, n := range nodes {
		clocks[n] = testclock.New(t)
		clocks[n].Set(time.Duration(i-1) * day)
		n.Program, n.Inside = clocked, []string{"env", clocks[n].Env()}
	}
	weidatest.LaunchAll(t, nodes)
	c := newQueueClients(t, nodes)
	for _, offset := range []time.Duration{-30 * day, 30 * day, 0} {
		c.Ledger.AwaitProgress(t)
		first := weidatest.Owner(t, nodes, "/q")
		clocks[first].Set(offset)
		c.Ledger.AwaitProgress(t)
		first.P.Kill()
		c.Ledger.AwaitProgress(t)
		first.Launch(t)
		first.Ready(t)
		t.Logf("the owner's clock was offset by %v: %v", offset, c.Ledger)
	}
	c.Finish(t)
}
