//go:build cluster && faults && linux

package cluster

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-agent/weir/cmd/weida/e2e/internal/weidatest"
	"github.com/weir-agent/weir/cmd/weida/internal/brokerapi"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/markdown"
)

const keptMessages = 200

// newSite starts size nodes. The others, up to five, are not configured.
func newSite(t *testing.T, size int) *site {
	s := &site{t: t, nodes: weidatest.NewNodes(t, 5), dir: t.TempDir()}
	weidatest.Succeed(t, os.Symlink(weidatest.Binary(t), filepath.Join(s.dir, "weida")))
	for _, n := range s.nodes {
		weidatest.Succeed(t, os.Mkdir(filepath.Join(s.dir, n.Name), 0o700))
		weidatest.Succeed(t, os.Symlink(n.Admin(), filepath.Join(s.dir, n.Name, "admin.sock")))
	}
	weidatest.Configure(t, s.nodes[:size])
	weidatest.LaunchAll(t, s.nodes[:size])
	s.must("queue", "create", "/orders", weidatest.Patiently, "--consume", "*")
	s.must("queue", "create", "/kept", weidatest.Patiently)
	weidatest.Run(t, strings.NewReader(strings.Repeat("kept\n", keptMessages)), "send", "--confirm",
		s.nodes[0].URL("/kept")).Want(t, 0, "", "")
	s.must("queue", "list", weidatest.Patiently)
	s.clients = newClients(t, s.nodes[:size], "/orders", 2, nil)
	t.Cleanup(s.clients.End)
	s.clients.Ledger.AwaitProgress(t)
	return s
}

// step runs a code block of a section of the manual, counting from 1.
func (s *site) step(heading string, block int) (output string, err error) {
	blocks := markdown.Read(s.t, "../../../../docs/weida/cluster.md").Section(heading).Code("sh", "shell")
	cmd := exec.CommandContext(s.t.Context(), "sh", "-ec", blocks[block-1])
	cmd.Dir = s.dir
	cmd.Env = append(os.Environ(), "PATH="+s.dir+":"+os.Getenv("PATH"))
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (s *site) follow(heading string, block int) {
	s.t.Helper()
	if out, err := s.step(heading, block); err != nil {
		s.t.Fatalf("%s, block %d: %v\n%s", heading, block, err, out)
	}
}

func (s *site) awaitOutput(pattern string, args ...string) {
	s.t.Helper()
	launchtest.Until(s.t, pattern, func() bool {
		r := s.try(args...)
		return regexp.MustCompile(pattern).MatchString(r.Out + r.Err)
	})
}

func (s *site) awaitMetrics(lines ...string) {
	s.t.Helper()
	client := brokerapi.NewClient(s.nodes[0].Admin())
	launchtest.Until(s.t, fmt.Sprint(lines), func() bool {
		var text string
		weidatest.Succeed(s.t, client.Do(s.t.Context(), http.MethodGet, "/metrics", nil, &text))
		return !slices.ContainsFunc(lines, func(line string) bool { return !strings.Contains(text, line+"\n") })
	})
}

func (s *site) restart(nodes ...*weidatest.ClusterNode) {
	for _, n := range nodes {
		n.P.MustStop()
		weidatest.LaunchAll(s.t, []*weidatest.ClusterNode{n})
	}
}

// finish checks that the cluster still works, and has lost nothing.
func (s *site) finish() {
	s.t.Helper()
	s.clients.Ledger.AwaitProgress(s.t)
	s.clients.Finish(s.t)
	s.awaitOutput(fmt.Sprintf(`/kept +%d `, keptMessages), "queue", "list")
}

func TestClusterShowsLostNodes(t *testing.T) {
	s := newSite(t, 3)
	s.nodes[2].P.Kill()
	s.clients.Ledger.AwaitProgress(t)
	if s.try("queue", "list", "--wait", "5s").Code == 0 {
		t.Fatal("--wait succeeds although a replica is down")
	}
	s.must("queue", "list", weidatest.Patiently, "--allow-degraded")
	s.awaitOutput(`n3 .* unreachable`, "node", "list")
	s.awaitOutput(`/orders .*2 of 3 replicas are current`, "queue", "list")
	s.awaitMetrics(`weida_queue_current_replicas{queue="/orders"} 2`, `weida_queue_replicas{queue="/orders"} 3`,
		`weida_queue_has_quorum{queue="/orders"} 1`, `weida_node_up{node="n3"} 0`, "weida_cluster_has_quorum 1")

	s.nodes[1].P.Signal(syscall.SIGSTOP) // its connections stay open
	s.awaitOutput(`/orders .*no quorum`, "queue", "list")
	s.awaitOutput(`no quorum`, "queue", "peek", "/orders")
	s.awaitMetrics(`weida_queue_has_quorum{queue="/orders"} 0`, "weida_cluster_has_quorum 0")
	s.nodes[1].P.Kill()
	s.nodes[0].P.Kill()
	s.nodes[0].Launch(t) // it cannot even read which queues exist
	s.awaitOutput(`no quorum`, "queue", "list")
	s.awaitOutput(`no quorum`, "queue", "peek", "/orders")
	s.awaitMetrics("weida_cluster_has_quorum 0")
	weidatest.LaunchAll(t, s.nodes[1:3])
	s.must("queue", "list", weidatest.Patiently)
	s.finish()
}

func TestClusterRestartProcedure(t *testing.T) {
	const heading = "Restart or upgrade a node"
	s := newSite(t, 3)
	s.follow(heading, 1)
	s.awaitOutput(`n2 .* drained`, "node", "list")
	s.try("node", "drain", "n3").Want(t, 1, "", "--force")
	s.restart(s.nodes[1])
	s.follow(heading, 2)
	s.nodes[2].P.Kill()
	if out, err := s.step(heading, 1); err == nil || !strings.Contains(out, "--force") {
		t.Errorf("with a node down, the first step gave %v: %s", err, out)
	}
	s.must("queue", "list", weidatest.Patiently, "--allow-degraded")
	s.must("node", "drain", "n2", "--force")
	s.finish()
}

func TestClusterReplacementProcedures(t *testing.T) {
	t.Run("same name", func(t *testing.T) {
		s := newSite(t, 3)
		lost := s.nodes[2]
		lost.P.Kill()
		lost.Data = t.TempDir() // so it also gets a new key
		weidatest.Configure(t, s.nodes[:3])
		s.restart(s.nodes[:2]...)
		lost.Launch(t)
		s.follow("Replace a disk or a machine", 1)
		s.nodes[1].P.Kill()
		s.finish()
	})
	t.Run("new name", func(t *testing.T) {
		s := newSite(t, 3)
		s.nodes[2].P.Kill()
		weidatest.Configure(t, []*weidatest.ClusterNode{s.nodes[0], s.nodes[1], s.nodes[3]})
		s.restart(s.nodes[:2]...)
		weidatest.LaunchAll(t, s.nodes[3:4])
		s.follow("Replace a disk or a machine", 2)
		s.try("node", "remove", "n9").Want(t, 1, "", "not a member")
		s.nodes[1].P.Kill()
		s.finish()
	})
}

// growToFive leaves /orders with five replicas, and /kept with its three on the first nodes.
func growToFive(t *testing.T) *site {
	s := newSite(t, 3)
	weidatest.Configure(t, s.nodes)
	for _, n := range s.nodes[:3] {
		s.restart(n)
		s.must("queue", "list", weidatest.Patiently)
	}
	weidatest.LaunchAll(t, s.nodes[3:])
	s.follow("Survive two failures", 1)
	return s
}

func TestClusterForcedRemovalProcedure(t *testing.T) {
	s := growToFive(t)
	s.nodes[1].P.Kill()
	s.nodes[2].P.Kill()
	s.must("node", "remove", "n2", "--force")
	s.must("node", "remove", "n3", "--force")
	s.awaitMetrics(`weida_queue_current_replicas{queue="/kept"} 3`)
	s.must("queue", "set", "/orders", "--replicas", "3", weidatest.Patiently)
	s.must("queue", "list", weidatest.Patiently)
	s.finish()
}

func TestClusterWorksWithWildcardAddresses(t *testing.T) {
	network := newNetwork(t)
	nodes := []*weidatest.ClusterNode{network.machine(1), network.machine(2), network.machine(3)}
	weidatest.Configure(t, nodes)
	for _, n := range nodes {
		n.Inside = append(n.Inside, "env", "WEIDA_CLUSTER_LISTEN=0.0.0.0:7444")
	}
	weidatest.LaunchAll(t, nodes)
	(&site{t: t, nodes: nodes}).must("queue", "create", "/q", weidatest.Patiently)
	for _, n := range nodes {
		n.P.AwaitText(n.P.Log, weidatest.Contains("is a wildcard"))
		launchtest.Until(t, "a confirm through "+n.Name, func() bool {
			return weidatest.Run(t, nil, "request", n.Socket("/q"), "--data", "x").Code == 0
		})
	}
}

func TestClusterGrowthProcedure(t *testing.T) {
	s := growToFive(t)
	s.nodes[1].P.Kill()
	s.nodes[2].P.Kill()
	s.clients.Ledger.AwaitProgress(t)
	s.awaitMetrics("weida_cluster_has_quorum 1", `weida_queue_current_replicas{queue="/orders"} 3`)
	s.awaitOutput(`/kept .*no quorum`, "queue", "list") // it still has three replicas
	s.try("node", "remove", "n3").Want(t, 1, "", "queue /kept")

	// With n2 back, n3 can be removed, and the four that are left can spare one more.
	weidatest.LaunchAll(t, s.nodes[1:2])
	s.must("queue", "list", weidatest.Patiently, "--allow-degraded")
	s.must("node", "remove", "n3")
	s.awaitMetrics(`weida_queue_current_replicas{queue="/kept"} 3`)
	s.follow("Restart or upgrade a node", 1)
	s.nodes[1].P.MustStop()
	s.finish()
}

func TestClusterGrowthProcedureWithANodeDown(t *testing.T) {
	s := newSite(t, 3)
	s.nodes[2].P.Kill()
	weidatest.Configure(t, s.nodes)
	if out, err := s.step("Restart or upgrade a node", 1); err == nil || !strings.Contains(out, "--force") {
		t.Errorf("the first step of a restart gave %v: %s", err, out)
	}
	s.restart(s.nodes[:2]...) // the operator accepts the outage
	weidatest.LaunchAll(t, s.nodes[3:])
	s.must("queue", "list", weidatest.Patiently, "--allow-degraded")

	// The procedure changes the queue at once, and then waits for the missing replica.
	followed := make(chan error, 1)
	go func() {
		_, err := s.step("Survive two failures", 1)
		followed <- err
	}()
	s.awaitOutput(`/orders .*4 of 5 replicas are current`, "queue", "list")
	s.clients.Ledger.AwaitProgress(t)
	if len(followed) > 0 {
		t.Fatalf("the procedure ended with a replica down: %v", <-followed)
	}
	weidatest.LaunchAll(t, s.nodes[2:3])
	weidatest.Succeed(t, <-followed)
	s.nodes[1].P.Kill()
	s.nodes[3].P.Kill()
	s.finish()
}

func TestClusterResizeAndBackupProcedures(t *testing.T) {
	for name, down := range map[string]bool{"healthy": false, "one down": true} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, 3)
			if down {
				s.nodes[2].P.Kill()
				s.must("queue", "list", weidatest.Patiently, "--allow-degraded")
			}
			s.follow("Change a queue's size", 1)
			s.try("queue", "set", "/orders", "--max-bytes", "5GB").Want(t, 1, "", "cluster.max_store")
			s.finish()
			s.follow("Back up and restore", 1)
			s.must("queue", "delete", "/kept", "--force")
			s.follow("Back up and restore", 2)
			s.awaitOutput(fmt.Sprintf(`/kept +%d `, keptMessages), "queue", "list")
		})
	}
}

func TestClusterFullQueueTakesAcksAndANewOwner(t *testing.T) {
	s := newSite(t, 3)
	s.must("queue", "set", "/kept", "--max-bytes", "4KiB")
	send := func() weidatest.Result {
		return weidatest.Run(t, nil, "request", s.nodes[0].URL("/kept"), "--data", "more")
	}
	launchtest.Until(t, "a refusal", func() bool { return strings.Contains(send().Err, "full") })
	first := weidatest.Owner(t, s.nodes, "/kept")
	first.P.Kill()
	weidatest.LaunchAll(t, []*weidatest.ClusterNode{first})
	s.finish()
	weidatest.Start(t, nil, nil, "sub", "--queue", s.nodes[0].Socket("/kept"))
	s.awaitOutput(`/kept +0 `, "queue", "list")
	send().Want(t, 0, "\n", "")
}

func TestClusterPlacesQueuesWhereTheyFit(t *testing.T) {
	nodes := weidatest.NewNodes(t, 5)
	weidatest.Configure(t, nodes)
	for _, n := range nodes[3:] {
		n.Inside = []string{"env", "WEIDA_CLUSTER_MAX_STORE=200MB"}
	}
	weidatest.LaunchAll(t, nodes)
	s := &site{t: t, nodes: nodes}
	for _, path := range []string{"/a", "/b", "/c"} {
		s.must("queue", "create", path, weidatest.Patiently)
	}
	s.must("queue", "list", weidatest.Patiently)
	const settingsOnly = "6.7108864e+07"
	s.awaitMetrics(`weida_node_reserved_bytes{node="n4"} `+settingsOnly,
		`weida_node_reserved_bytes{node="n5"} `+settingsOnly)
}

func TestClusterPassesOverASilentConsumer(t *testing.T) {
	nodes := weidatest.ThreeNodes(t)
	weidatest.Configure(t, nodes)
	nodes[0].Inside = []string{"env", "WEIDA_BROKER_IDLE_TIMEOUT=1h"}
	weidatest.LaunchAll(t, nodes)
	s := &site{t: t, nodes: nodes}
	s.must("queue", "create", "/q", weidatest.Patiently, "--consume", "*")
	frozen := weidatest.Start(t, nil, nil, "sub", "--queue", nodes[0].URL("/q"))
	other := weidatest.Start(t, nil, nil, "sub", "--queue", nodes[1].URL("/q"))
	queue := func() brokerapi.Queue { return weidatest.ListQueues(t, nodes[0])[0] }
	launchtest.Until(t, "two consumers", func() bool { return queue().Consumers == 2 })
	send := func(lines string) {
		weidatest.Run(t, strings.NewReader(lines), "send", "--confirm", nodes[0].URL("/q")).Want(t, 0, "", "")
	}
	frozen.Signal(syscall.SIGSTOP)
	send("first\nfirst\n")
	nodes[0].P.AwaitText(nodes[0].P.Log, weidatest.Contains("a consumer is not responding"))
	send(strings.Repeat("later\n", 40))
	other.AwaitText(other.Out, func(out string) bool { return strings.Count(out, "later") == 40 })
	if q := queue(); q.Consumers != 2 || q.Requeued != 0 {
		t.Errorf("got %+v, want the silent consumer to keep its subscription and its message", q)
	}
	other.MustStop()
	frozen.Signal(syscall.SIGCONT)
	send("last\n")
	frozen.AwaitText(frozen.Out, weidatest.Contains("last"))
}
