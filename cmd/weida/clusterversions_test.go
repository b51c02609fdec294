//go:build cluster && faults && long && linux

package main

import (
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/testclock"
)

// previousRelease is the newest commit deployed in real clusters. Update it with each release.
const previousRelease = "97b3ac6d"

// TestClusterUpgrade does a rolling upgrade and a rolling downgrade under load.
func TestClusterUpgrade(t *testing.T) {
	t.Parallel()
	previous := launchtest.BuildRelease(t, previousRelease, "cmd/weida", "-tags=cluster")
	nodes := threeNodes(t)
	configure(t, nodes)
	for _, n := range nodes {
		n.program = previous
	}
	launchAll(t, nodes)
	c := newQueueClients(t, nodes)
	for _, program := range []string{binary(t), previous} {
		for _, n := range nodes {
			c.ledger.awaitProgress(t)
			n.p.mustStop()
			n.program = program
			n.launch(t)
			n.ready(t)
			if r := run(t, nil, "queue", "list", "--wait", "1m", "--admin", n.admin()); r.code != 0 {
				t.Fatalf("%s is not up to date: %s", n.name, r.err)
			}
		}
		t.Log("all nodes have switched versions:", c.ledger)
	}
	c.ledger.awaitProgress(t)
	c.finish(t)
}

// TestClusterClocks runs nodes whose clocks are days apart. Under load, it repeatedly steps the
// owner's clock and then forces a failover.
func TestClusterClocks(t *testing.T) {
	t.Parallel()
	clocked := testclock.Build(t, "cmd/weida", "-tags=cluster")
	const day = 24 * time.Hour
	nodes := threeNodes(t)
	configure(t, nodes)
	clocks := map[*clusterNode]testclock.Clock{}
	for i, n := range nodes {
		clocks[n] = testclock.New(t)
		clocks[n].Set(time.Duration(i-1) * day)
		n.program, n.inside = clocked, []string{"env", clocks[n].Env()}
	}
	launchAll(t, nodes)
	c := newQueueClients(t, nodes)
	for _, offset := range []time.Duration{-30 * day, 30 * day, 0} {
		c.ledger.awaitProgress(t)
		first := owner(t, nodes, "/q")
		clocks[first].Set(offset)
		c.ledger.awaitProgress(t)
		first.p.Kill()
		c.ledger.awaitProgress(t)
		first.launch(t)
		first.ready(t)
		t.Logf("the owner's clock was offset by %v: %v", offset, c.ledger)
	}
	c.finish(t)
}
