//go:build cluster

package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-agent/weir/cmd/weida/internal/brokerapi"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/weida"
)

// patiently lets a new queue or connector take as long as it needs beside other clusters.
const patiently = "--wait=90s"

// buildTags is used to build the binary under test.
const buildTags = "cluster"

// clusterNode is one node of a test cluster. Its directory survives restarts.
type clusterNode struct {
	name, dir, peer, listen string
	data                    string // data directory; default dir
	spare                   bool   // a replacement node, not listed in seeds
	key                     weida.Fingerprint
	inside                  []string // command prefix, for example to enter a namespace
	program                 string   // binary to run; default the one under test
	p                       *process
}

func (n *clusterNode) admin() string { return filepath.Join(n.dir, "a") }

// url returns the network address of a queue.
func (n *clusterNode) url(queue string) string {
	return fmt.Sprintf("weida://%v@%s%s", n.key, n.listen, queue)
}

// socket returns the Unix socket address of a queue.
func (n *clusterNode) socket(queue string) string {
	return weida.Address{Carrier: weida.OverUnix, Local: filepath.Join(n.dir, "s"), Path: queue}.String()
}

func (n *clusterNode) dataDir() string { return cmp.Or(n.data, n.dir) }

// configure writes the configuration of each node.
func configure(t *testing.T, nodes []*clusterNode) {
	t.Helper()
	var keys, seeds []string
	for _, n := range nodes {
		dir, err := weida.OpenIdentityDir(filepath.Join(n.dataDir(), "identity"))
		if err != nil {
			t.Fatal(err)
		}
		id, err := dir.Current()
		if err != nil {
			t.Fatal(err)
		}
		n.key = id.Fingerprint()
		if keys = append(keys, n.key.String()); !n.spare {
			seeds = append(seeds, n.peer)
		}
	}
	list := func(all []string) string { return `["` + strings.Join(all, `", "`) + `"]` }
	for _, n := range nodes {
		text := fmt.Sprintf("[broker]\ndata_dir = %q\nsocket = %q\nlisten = [%q]\n[trust]\nanybody = true\n"+
			"[admin]\nlisten = \"\"\nsocket = %q\n[cluster]\nname = \"test\"\nnode = %q\nlisten = %q\nseeds = "+
			"%s\npeers = %s\n"+
			"max_store = \"8GB\"\n",
			n.dataDir(), filepath.Join(n.dir, "s"), n.listen, n.admin(), n.name, n.peer, list(seeds), list(keys))
		if err := os.WriteFile(filepath.Join(n.dir, "broker.toml"), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// launch starts the node. Call ready to wait until it is serving.
func (n *clusterNode) launch(t *testing.T) {
	t.Helper()
	args := append(slices.Clone(n.inside), cmp.Or(n.program, binary(t)), "broker", "run", "--config",
		filepath.Join(n.dir, "broker.toml"))
	p := startCommand(t, nil, nil, exec.Command(args[0], args[1:]...))
	n.p = p
	t.Cleanup(func() {
		if stderr := p.Log.String(); t.Failed() {
			t.Logf("the end of the log of %s:\n%s", n.name, stderr[max(0, len(stderr)-4000):])
		}
	})
}

func (n *clusterNode) ready(t *testing.T) {
	t.Helper()
	n.p.AwaitText(n.p.Out, func(s string) bool { return strings.Count(s, "\n") == 2 })
}

// threeNodes returns three local nodes that are not yet started.
func threeNodes(t *testing.T) []*clusterNode { return newNodes(t, 3) }

func newNodes(t *testing.T, n int) []*clusterNode {
	t.Helper()
	var nodes []*clusterNode
	for i := range n {
		name := fmt.Sprint("n", i+1)
		nodes = append(nodes,
			&clusterNode{name: name, dir: t.TempDir(), peer: testaddr.Reserve(t), listen: testaddr.Reserve(t)})
	}
	return nodes
}

func launchAll(t *testing.T, nodes []*clusterNode) {
	t.Helper()
	for _, n := range nodes {
		n.launch(t)
	}
	for _, n := range nodes {
		n.ready(t)
	}
}

// owner waits until a queue has an owner and returns it.
func owner(t *testing.T, nodes []*clusterNode, queue string) *clusterNode {
	t.Helper()
	var found *clusterNode
	launchtest.Until(t, "an owner of "+queue, func() bool {
		for _, q := range listQueues(t, nodes[0]) {
			i := slices.IndexFunc(nodes,
				func(n *clusterNode) bool { return q.Path == queue && q.State == "ready on "+n.name })
			if i >= 0 {
				found = nodes[i]
			}
		}
		return found != nil
	})
	return found
}

func listQueues(t *testing.T, n *clusterNode) []brokerapi.Queue {
	t.Helper()
	r := run(t, nil, "queue", "list", "--json", "--admin", n.admin())
	var all brokerapi.Queues
	if err := json.Unmarshal([]byte(r.out), &all); err != nil {
		t.Fatalf("%v: %+v", err, r)
	}
	return all.Queues
}

// consumeOne consumes the oldest message of /q and waits until left messages remain. An exiting
// consumer's report can be lost with its link, so it may have to consume a redelivery.
func consumeOne(t *testing.T, n *clusterNode, address, want string, left int) {
	t.Helper()
	for settled := false; !settled; {
		run(t, nil, "sub", address, "--queue", "--count", "1").want(t, 0, want+"\n", "")
		launchtest.Until(t, "the end of a delivery", func() bool {
			q := listQueues(t, n)[0]
			settled = !q.Unknown && q.Messages == left
			return settled || !q.Unknown && q.Unsettled == 0
		})
	}
}

// TestCluster covers a cluster's life cycle: any node serves any client, queues are changed and
// deleted, and confirmed messages survive a crash of the owner.
func TestCluster(t *testing.T) {
	t.Parallel()
	nodes := threeNodes(t)
	configure(t, nodes)
	launchAll(t, nodes)
	admin := []string{"--admin", nodes[0].admin()}
	cluster := func(args ...string) result {
		if t.Failed() {
			t.FailNow() // later steps would only time out
		}
		return run(t, nil, append(args, admin...)...)
	}
	request := func(n *clusterNode, queue, body string) result {
		return run(t, strings.NewReader(body), "request", n.url(queue), "--framing", "raw")
	}

	r := cluster("queue", "create", "/q", patiently)
	r.want(t, 0, nodes[0].url("/q")+"\n"+nodes[1].url("/q")+"\n"+nodes[2].url("/q")+"\n", "any one node")
	cluster("queue", "create", "/q2", "--max-bytes", "5GB").want(t, 1, "", "cluster.max_store")
	cluster("queue", "set", "/q", "--max-bytes", "5GB").want(t, 1, "", "cluster.max_store")
	cluster("queue", "set", "/q", "--replicas", "5").want(t, 1, "", "cluster.peers")
	cluster("queue", "create", "/q").want(t, 1, "", "already exists")
	cluster("queue", "create", "/q2", "--replicas", "2").want(t, 1, "", "3 or 5")
	cluster("queue", "create", "/q2", "--max-attempts", "2", "--dead-letter", "/none").want(t, 1, "", "create it first")

	for i, n := range nodes {
		request(n, "/q", fmt.Sprint("body ", i)).want(t, 0, "", "")
	}
	for _, n := range nodes {
		if q := listQueues(t, n); len(q) != 1 || q[0].Messages != 3 {
			t.Errorf("%s reports %+v, want one queue of 3 messages", n.name, q)
		}
	}
	run(t, nil, "queue", "peek", "/q", "--raw", "--admin", nodes[1].admin()).want(t, 0, "body 0body 1body 2", "")

	// By default, consumers must use the socket. Messages arrive in admission order.
	consumeOne(t, nodes[0], nodes[2].socket("/q"), "body 0", 2)
	key := strings.TrimSpace(run(t, nil, "identity").out)
	run(t, nil, "sub", nodes[1].url("/q"), "--queue", "--count", "1").want(t, 1, "", "queue set --consume")
	cluster("queue", "set", "/q", "--consume", key).want(t, 0, "", "")
	consumeOne(t, nodes[0], nodes[1].url("/q"), "body 1", 1)

	dir := filepath.Join(t.TempDir(), "backup")
	cluster("cluster", "backup", dir).want(t, 0, "", "")

	oldOwner := owner(t, nodes, "/q")
	oldOwner.p.Kill()
	others := slices.DeleteFunc(slices.Clone(nodes), func(n *clusterNode) bool { return n == oldOwner })
	admin = []string{"--admin", others[0].admin()}
	if r := cluster("queue", "list"); strings.Contains(r.out, "ready on "+oldOwner.name) ||
		strings.Contains(r.out, "unknown") && !strings.Contains(r.out, "?") {
		t.Errorf("with its owner dead, the queue is listed as %q", r.out)
	}
	// The first request may still go to the dead owner. Its outcome is unknown, so the retry may
	// add a duplicate.
	launchtest.Until(t, "another owner", func() bool { return request(others[0], "/q", "after").code == 0 })
	launchtest.Until(t, "the dead node to show", func() bool {
		return listQueues(t, others[0])[0].CurrentReplicas == 2
	})
	cluster("node", "drain", others[1].name).want(t, 1, "", "--force")
	rest := start(t, nil, nil, "sub", others[1].url("/q"), "--queue")
	cluster("queue", "delete", "/q", "--drain", "1m").want(t, 0, "", "")
	if code := rest.AwaitExit(); code != 1 || !strings.Contains(rest.Log.String(), `there is no queue "/q"`) {
		t.Errorf("the consumer of a deleted queue ended with %d: %s", code, rest.Log)
	}
	if out := rest.Out.String(); !strings.Contains(out, "body 2\n") || !strings.Contains(out, "after\n") {
		t.Errorf("the queue had %q, want all confirmed, unconsumed messages", out)
	}
	oldOwner.launch(t)
	oldOwner.ready(t)
	launchtest.Until(t, "the queue to be deleted", func() bool { return len(listQueues(t, others[0])) == 0 })
	cluster("cluster", "restore", dir).want(t, 0, "", "")
	cluster("queue", "set", "/q", "--max-unsettled", "7").want(t, 0, "", "")
	consumeOne(t, oldOwner, oldOwner.url("/q"), "body 2", 0)

	// A producer's messages stay in order, whichever nodes it and the consumer use.
	var lines strings.Builder
	const count = 2000
	for i := range count {
		fmt.Fprintln(&lines, i)
	}
	for i, n := range nodes {
		run(t, strings.NewReader(lines.String()), "send", n.url("/q")).want(t, 0, "", "2000 were accepted")
		r := run(t, nil, "sub", nodes[(i+1)%len(nodes)].url("/q"), "--queue", "--count", fmt.Sprint(count))
		if r.code != 0 || r.out != lines.String() {
			t.Errorf("from %s: exit %d, %d bytes of %d, or out of order", n.name, r.code, len(r.out), lines.Len())
		}
	}

	// Dead letters reach the dead-letter queue on any node. Only listed keys may publish.
	if r := cluster("queue", "create", "/dead", patiently, "--max-bytes", "4KiB",
		"--publish", "sha256:"+strings.Repeat("0", 64)); r.code != 0 {
		t.Fatal(r.err)
	}
	request(others[0], "/dead", "no").want(t, 1, "", "may not publish")
	cluster("queue", "set", "/q", "--max-attempts", "1", "--dead-letter", "/dead").want(t, 0, "", "")
	cluster("queue", "delete", "/dead").want(t, 1, "", "dead letters of /q")
	// Queues in a cycle could be neither deleted nor restored from a backup.
	cluster("queue", "set", "/dead", "--max-attempts", "1", "--dead-letter", "/q").want(t, 1, "", "cycle")
	// The change has taken effect, but this node may not yet know that the queue has restarted.
	// The first message does not fit into /dead, and must not block the second. Its consumer refuses
	// it midway, which uses up the credit, so the second must go to the next consumer.
	for _, body := range []string{strings.Repeat("x", 120<<10), "too long"} {
		launchtest.Until(t, "the queue to accept a message", func() bool {
			return request(others[0], "/q", body).code == 0
		})
		run(t, nil, "sub", others[0].url("/q"), "--queue", "--count", "1", "--max-bytes",
			"3").want(t, 1, "", "--max-bytes 3")
	}
	launchtest.Until(t, "the dead letter", func() bool {
		return strings.Contains(run(t, nil, "queue", "peek", "/dead", "--raw", "--admin", others[1].admin()).out,
			"too long")
	})

	cluster("queue", "set", "/dead", "--max-bytes", "1MiB").want(t, 0, "", "")
	launchtest.Until(t, "the large dead letter", func() bool {
		return strings.Contains(run(t, nil, "queue", "peek", "/dead", "--raw", "--admin", others[1].admin()).out, "xxx")
	})

	if r := cluster("queue", "list", patiently); r.code != 0 {
		t.Fatal(r.err)
	}
	last := owner(t, nodes, "/q")
	cluster("node", "drain", last.name).want(t, 0, "", "")
	launchtest.Until(t, "another owner", func() bool {
		q := listQueues(t, others[0])[0]
		return strings.HasPrefix(q.State, "ready on ") && q.State != "ready on "+last.name
	})
	for _, n := range nodes {
		n.p.mustStop()
	}
}

// Of the messages that a consumer leaves unsettled, only the oldest loses an attempt.
func TestClusterExcusesPrefetchedMessages(t *testing.T) {
	t.Parallel()
	nodes := threeNodes(t)
	configure(t, nodes)
	launchAll(t, nodes)
	for _, args := range [][]string{{"/dead"}, {"/q", "--max-attempts", "1", "--dead-letter", "/dead"}} {
		create := []string{"queue", "create", patiently, "--admin", nodes[0].admin()}
		if r := run(t, nil, append(create, args...)...); r.code != 0 {
			t.Fatal(r.err)
		}
	}
	run(t, strings.NewReader("poison\na\nb\n"), "send", nodes[0].url("/q")).want(t, 0, "", "3 were accepted")
	rt, err := weida.NewRuntime(weida.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = rt.Shutdown() }()
	s := rt.Subscriber(weida.ClientTLS{})
	if err := errors.Join(s.Subscribe(""), s.Connect(t.Context(), nodes[1].socket("/q")), s.Grant("", 3)); err != nil {
		t.Fatal(err)
	}
	for range 3 {
		in, err := s.Recv(t.Context())
		if err == nil {
			_, err = in.Collect(10)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	_ = s.Close()
	run(t, nil, "sub", nodes[2].socket("/q"), "--queue", "--count", "2").want(t, 0, "a\nb\n", "")
	run(t, nil, "sub", nodes[2].socket("/dead"), "--queue", "--count", "1").want(t, 0, "poison\n", "")
}

// A node that cannot read its key exits with an error that names the path.
func TestClusterReportsDamagedKey(t *testing.T) {
	t.Parallel()
	nodes := threeNodes(t)
	configure(t, nodes)
	key := filepath.Join(nodes[0].dir, "identity")
	if err := errors.Join(os.RemoveAll(key), os.WriteFile(key, []byte("damaged"), 0o600)); err != nil {
		t.Fatal(err)
	}
	run(t, nil, "broker", "run", "--config", filepath.Join(nodes[0].dir, "broker.toml")).want(t, 1, "", key)
}
