//go:build cluster && faults && linux

package main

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

	"github.com/weir-agent/weir/cmd/weida/internal/brokerapi"
	"github.com/weir-agent/weir/internal/test/launchtest"
)

// site is a cluster under load, on which a test follows docs/cluster.md. Its queue /orders has clients with a
// ledger, and /kept has a backlog that nobody consumes before the end.
type site struct {
	t       *testing.T
	nodes   []*clusterNode
	dir     string // has NAME/admin.sock for each node, as in the manual
	clients *clients
}

const keptMessages = 200

// newSite starts size nodes. The others, up to five, are not configured.
func newSite(t *testing.T, size int) *site {
	s := &site{t: t, nodes: newNodes(t, 5), dir: t.TempDir()}
	succeed(t, os.Symlink(binary(t), filepath.Join(s.dir, "weida")))
	for _, n := range s.nodes {
		succeed(t, os.Mkdir(filepath.Join(s.dir, n.name), 0o700))
		succeed(t, os.Symlink(n.admin(), filepath.Join(s.dir, n.name, "admin.sock")))
	}
	configure(t, s.nodes[:size])
	launchAll(t, s.nodes[:size])
	s.must("queue", "create", "/orders", patiently, "--consume", "*")
	s.must("queue", "create", "/kept", patiently)
	run(t, strings.NewReader(strings.Repeat("kept\n", keptMessages)), "send", "--confirm",
		s.nodes[0].url("/kept")).want(t, 0, "", "")
	s.must("queue", "list", patiently)
	s.clients = newClients(t, s.nodes[:size], "/orders", 2, nil)
	t.Cleanup(s.clients.end)
	s.clients.ledger.awaitProgress(t)
	return s
}

func (s *site) try(args ...string) result {
	return run(s.t, nil, append(args, "--admin", s.nodes[0].admin())...)
}

func (s *site) must(args ...string) {
	s.t.Helper()
	if r := s.try(args...); r.code != 0 {
		s.t.Fatalf("%v: %s", args, r.err)
	}
}

// step runs a code block of a section of the manual, counting from 1.
func (s *site) step(heading string, block int) (output string, err error) {
	blocks := regexp.MustCompile("(?s)```(?:sh|shell)\n(.*?)```").
		FindAllStringSubmatch(section(s.t, "../../docs/cluster.md", heading), -1)
	cmd := exec.CommandContext(s.t.Context(), "sh", "-ec", blocks[block-1][1])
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
		return regexp.MustCompile(pattern).MatchString(r.out + r.err)
	})
}

func (s *site) awaitMetrics(lines ...string) {
	s.t.Helper()
	client := brokerapi.NewClient(s.nodes[0].admin())
	launchtest.Until(s.t, fmt.Sprint(lines), func() bool {
		var text string
		succeed(s.t, client.Do(s.t.Context(), http.MethodGet, "/metrics", nil, &text))
		return !slices.ContainsFunc(lines, func(line string) bool { return !strings.Contains(text, line+"\n") })
	})
}

func (s *site) restart(nodes ...*clusterNode) {
	for _, n := range nodes {
		n.p.mustStop()
		launchAll(s.t, []*clusterNode{n})
	}
}

// finish checks that the cluster still works, and has lost nothing.
func (s *site) finish() {
	s.t.Helper()
	s.clients.ledger.awaitProgress(s.t)
	s.clients.finish(s.t)
	s.awaitOutput(fmt.Sprintf(`/kept +%d `, keptMessages), "queue", "list")
}

func TestClusterShowsLostNodes(t *testing.T) {
	s := newSite(t, 3)
	s.nodes[2].p.Kill()
	s.clients.ledger.awaitProgress(t)
	if s.try("queue", "list", "--wait", "5s").code == 0 {
		t.Fatal("--wait succeeds although a replica is down")
	}
	s.must("queue", "list", patiently, "--allow-degraded")
	s.awaitOutput(`n3 .* unreachable`, "node", "list")
	s.awaitOutput(`/orders .*2 of 3 replicas are current`, "queue", "list")
	s.awaitMetrics(`weida_queue_current_replicas{queue="/orders"} 2`, `weida_queue_replicas{queue="/orders"} 3`,
		`weida_queue_has_quorum{queue="/orders"} 1`, `weida_node_up{node="n3"} 0`, "weida_cluster_has_quorum 1")

	s.nodes[1].p.Signal(syscall.SIGSTOP) // its connections stay open
	s.awaitOutput(`/orders .*no quorum`, "queue", "list")
	s.awaitOutput(`no quorum`, "queue", "peek", "/orders")
	s.awaitMetrics(`weida_queue_has_quorum{queue="/orders"} 0`, "weida_cluster_has_quorum 0")
	s.nodes[1].p.Kill()
	s.nodes[0].p.Kill()
	s.nodes[0].launch(t) // it cannot even read which queues exist
	s.awaitOutput(`no quorum`, "queue", "list")
	s.awaitOutput(`no quorum`, "queue", "peek", "/orders")
	s.awaitMetrics("weida_cluster_has_quorum 0")
	launchAll(t, s.nodes[1:3])
	s.must("queue", "list", patiently)
	s.finish()
}

func TestClusterRestartProcedure(t *testing.T) {
	const heading = "Restart or upgrade a node"
	s := newSite(t, 3)
	s.follow(heading, 1)
	s.awaitOutput(`n2 .* drained`, "node", "list")
	s.try("node", "drain", "n3").want(t, 1, "", "--force")
	s.restart(s.nodes[1])
	s.follow(heading, 2)
	s.nodes[2].p.Kill()
	if out, err := s.step(heading, 1); err == nil || !strings.Contains(out, "--force") {
		t.Errorf("with a node down, the first step gave %v: %s", err, out)
	}
	s.must("queue", "list", patiently, "--allow-degraded")
	s.must("node", "drain", "n2", "--force")
	s.finish()
}

func TestClusterReplacementProcedures(t *testing.T) {
	t.Run("same name", func(t *testing.T) {
		s := newSite(t, 3)
		lost := s.nodes[2]
		lost.p.Kill()
		lost.data = t.TempDir() // so it also gets a new key
		configure(t, s.nodes[:3])
		s.restart(s.nodes[:2]...)
		lost.launch(t)
		s.follow("Replace a disk or a machine", 1)
		s.nodes[1].p.Kill()
		s.finish()
	})
	t.Run("new name", func(t *testing.T) {
		s := newSite(t, 3)
		s.nodes[2].p.Kill()
		configure(t, []*clusterNode{s.nodes[0], s.nodes[1], s.nodes[3]})
		s.restart(s.nodes[:2]...)
		launchAll(t, s.nodes[3:4])
		s.follow("Replace a disk or a machine", 2)
		s.try("node", "remove", "n9").want(t, 1, "", "not a member")
		s.nodes[1].p.Kill()
		s.finish()
	})
}

// growToFive leaves /orders with five replicas, and /kept with its three on the first nodes.
func growToFive(t *testing.T) *site {
	s := newSite(t, 3)
	configure(t, s.nodes)
	for _, n := range s.nodes[:3] {
		s.restart(n)
		s.must("queue", "list", patiently)
	}
	launchAll(t, s.nodes[3:])
	s.follow("Survive two failures", 1)
	return s
}

func TestClusterForcedRemovalProcedure(t *testing.T) {
	s := growToFive(t)
	s.nodes[1].p.Kill()
	s.nodes[2].p.Kill()
	s.must("node", "remove", "n2", "--force")
	s.must("node", "remove", "n3", "--force")
	s.awaitMetrics(`weida_queue_current_replicas{queue="/kept"} 3`)
	s.must("queue", "set", "/orders", "--replicas", "3", patiently)
	s.must("queue", "list", patiently)
	s.finish()
}

func TestClusterWorksWithWildcardAddresses(t *testing.T) {
	network := newNetwork(t)
	nodes := []*clusterNode{network.machine(1), network.machine(2), network.machine(3)}
	configure(t, nodes)
	for _, n := range nodes {
		n.inside = append(n.inside, "env", "WEIDA_CLUSTER_LISTEN=0.0.0.0:7444")
	}
	launchAll(t, nodes)
	(&site{t: t, nodes: nodes}).must("queue", "create", "/q", patiently)
	for _, n := range nodes {
		n.p.AwaitText(n.p.Log, contains("is a wildcard"))
		launchtest.Until(t, "a confirm through "+n.name, func() bool {
			return run(t, nil, "request", n.socket("/q"), "--data", "x").code == 0
		})
	}
}

func TestClusterGrowthProcedure(t *testing.T) {
	s := growToFive(t)
	s.nodes[1].p.Kill()
	s.nodes[2].p.Kill()
	s.clients.ledger.awaitProgress(t)
	s.awaitMetrics("weida_cluster_has_quorum 1", `weida_queue_current_replicas{queue="/orders"} 3`)
	s.awaitOutput(`/kept .*no quorum`, "queue", "list") // it still has three replicas
	s.try("node", "remove", "n3").want(t, 1, "", "queue /kept")

	// With n2 back, n3 can be removed, and the four that are left can spare one more.
	launchAll(t, s.nodes[1:2])
	s.must("queue", "list", patiently, "--allow-degraded")
	s.must("node", "remove", "n3")
	s.awaitMetrics(`weida_queue_current_replicas{queue="/kept"} 3`)
	s.follow("Restart or upgrade a node", 1)
	s.nodes[1].p.mustStop()
	s.finish()
}

func TestClusterResizeAndBackupProcedures(t *testing.T) {
	for name, down := range map[string]bool{"healthy": false, "one down": true} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, 3)
			if down {
				s.nodes[2].p.Kill()
				s.must("queue", "list", patiently, "--allow-degraded")
			}
			s.follow("Change a queue's size", 1)
			s.try("queue", "set", "/orders", "--max-bytes", "5GB").want(t, 1, "", "cluster.max_store")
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
	send := func() result { return run(t, nil, "request", s.nodes[0].url("/kept"), "--data", "more") }
	launchtest.Until(t, "a refusal", func() bool { return strings.Contains(send().err, "full") })
	first := owner(t, s.nodes, "/kept")
	first.p.Kill()
	launchAll(t, []*clusterNode{first})
	s.finish()
	start(t, nil, nil, "sub", "--queue", s.nodes[0].socket("/kept"))
	s.awaitOutput(`/kept +0 `, "queue", "list")
	send().want(t, 0, "\n", "")
}

func TestClusterPlacesQueuesWhereTheyFit(t *testing.T) {
	nodes := newNodes(t, 5)
	configure(t, nodes)
	for _, n := range nodes[3:] {
		n.inside = []string{"env", "WEIDA_CLUSTER_MAX_STORE=200MB"}
	}
	launchAll(t, nodes)
	s := &site{t: t, nodes: nodes}
	for _, path := range []string{"/a", "/b", "/c"} {
		s.must("queue", "create", path, patiently)
	}
	s.must("queue", "list", patiently)
	const settingsOnly = "6.7108864e+07"
	s.awaitMetrics(`weida_node_reserved_bytes{node="n4"} `+settingsOnly,
		`weida_node_reserved_bytes{node="n5"} `+settingsOnly)
}

func TestClusterPassesOverASilentConsumer(t *testing.T) {
	nodes := threeNodes(t)
	configure(t, nodes)
	nodes[0].inside = []string{"env", "WEIDA_BROKER_IDLE_TIMEOUT=1h"}
	launchAll(t, nodes)
	s := &site{t: t, nodes: nodes}
	s.must("queue", "create", "/q", patiently, "--consume", "*")
	frozen := start(t, nil, nil, "sub", "--queue", nodes[0].url("/q"))
	other := start(t, nil, nil, "sub", "--queue", nodes[1].url("/q"))
	queue := func() brokerapi.Queue { return listQueues(t, nodes[0])[0] }
	launchtest.Until(t, "two consumers", func() bool { return queue().Consumers == 2 })
	send := func(lines string) {
		run(t, strings.NewReader(lines), "send", "--confirm", nodes[0].url("/q")).want(t, 0, "", "")
	}
	frozen.Signal(syscall.SIGSTOP)
	send("first\nfirst\n")
	nodes[0].p.AwaitText(nodes[0].p.Log, contains("a consumer is not responding"))
	send(strings.Repeat("later\n", 40))
	other.AwaitText(other.Out, func(out string) bool { return strings.Count(out, "later") == 40 })
	if q := queue(); q.Consumers != 2 || q.Requeued != 0 {
		t.Errorf("got %+v, want the silent consumer to keep its subscription and its message", q)
	}
	other.mustStop()
	frozen.Signal(syscall.SIGCONT)
	send("last\n")
	frozen.AwaitText(frozen.Out, contains("last"))
}
