//go:build cluster

package cluster

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-agent/weir/cmd/weida/e2e/internal/weidatest"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/weida"
)

// consumeOne consumes the oldest message of /q and waits until left messages remain. An exiting
// consumer's report can be lost with its link, so it may have to consume a redelivery.
func consumeOne(t *testing.T, n *weidatest.ClusterNode, address, want string, left int) {
	t.Helper()
	for settled := false; !settled; {
		weidatest.Run(t, nil, "sub", address, "--queue", "--count", "1").Want(t, 0, want+"\n", "")
		launchtest.Until(t, "the end of a delivery", func() bool {
			q := weidatest.ListQueues(t, n)[0]
			settled = !q.Unknown && q.Messages == left
			return settled || !q.Unknown && q.Unsettled == 0
		})
	}
}

// TestCluster covers a cluster's life cycle: any node serves any client, queues are changed and
// deleted, and confirmed messages survive a crash of the owner.
func TestCluster(t *testing.T) {
	t.Parallel()
	nodes := weidatest.ThreeNodes(t)
	weidatest.Configure(t, nodes)
	weidatest.LaunchAll(t, nodes)
	admin := []string{"--admin", nodes[0].Admin()}
	cluster := func(args ...string) weidatest.Result {
		if t.Failed() {
			t.FailNow() // later steps would only time out
		}
		return weidatest.Run(t, nil, append(args, admin...)...)
	}
	request := func(n *weidatest.ClusterNode, queue, body string) weidatest.Result {
		return weidatest.Run(t, strings.NewReader(body), "request", n.URL(queue), "--framing", "raw")
	}

	r := cluster("queue", "create", "/q", weidatest.Patiently)
	r.Want(t, 0, nodes[0].URL("/q")+"\n"+nodes[1].URL("/q")+"\n"+nodes[2].URL("/q")+"\n", "any one node")
	cluster("queue", "create", "/q2", "--max-bytes", "5GB").Want(t, 1, "", "cluster.max_store")
	cluster("queue", "set", "/q", "--max-bytes", "5GB").Want(t, 1, "", "cluster.max_store")
	cluster("queue", "set", "/q", "--replicas", "5").Want(t, 1, "", "cluster.peers")
	cluster("queue", "create", "/q", "--max-unsettled", "1").Want(t, 1, "", "already exists")
	cluster("queue", "create", "/q2", "--replicas", "2").Want(t, 1, "", "3 or 5")
	cluster("queue", "create", "/q2", "--max-attempts", "2", "--dead-letter", "/none").Want(t, 1, "", "create it first")

	for i, n := range nodes {
		request(n, "/q", fmt.Sprint("body ", i)).Want(t, 0, "", "")
	}
	for _, n := range nodes {
		if q := weidatest.ListQueues(t, n); len(q) != 1 || q[0].Messages != 3 {
			t.Errorf("%s reports %+v, want one queue of 3 messages", n.Name, q)
		}
	}
	weidatest.Run(t, nil, "queue", "peek", "/q", "--raw", "--admin", nodes[1].Admin()).
		Want(t, 0, "body 0body 1body 2", "")

	// By default, consumers must use the socket. Messages arrive in admission order.
	consumeOne(t, nodes[0], nodes[2].Socket("/q"), "body 0", 2)
	key := strings.TrimSpace(weidatest.Run(t, nil, "identity").Out)
	weidatest.Run(t, nil, "sub", nodes[1].URL("/q"), "--queue", "--count", "1").Want(t, 1, "", "queue set --consume")
	cluster("queue", "set", "/q", "--consume", key).Want(t, 0, "", "")
	consumeOne(t, nodes[0], nodes[1].URL("/q"), "body 1", 1)
	request(nodes[1], "/q", "forged").Want(t, 1, "", "")
	cluster("queue", "set", "/q", "--consume", "*").Want(t, 0, "", "")
	for _, n := range nodes {
		if q := weidatest.ListQueues(t, n); q[0].Messages != 1 {
			t.Errorf("a key that is named only as a consumer has published: %+v", q)
		}
	}

	dir := filepath.Join(t.TempDir(), "backup")
	cluster("cluster", "backup", dir).Want(t, 0, "", "")

	oldOwner := weidatest.Owner(t, nodes, "/q")
	oldOwner.P.Kill()
	others := slices.DeleteFunc(slices.Clone(nodes), func(n *weidatest.ClusterNode) bool { return n == oldOwner })
	admin = []string{"--admin", others[0].Admin()}
	if r := cluster("queue", "list"); strings.Contains(r.Out, "ready on "+oldOwner.Name) ||
		strings.Contains(r.Out, "unknown") && !strings.Contains(r.Out, "?") {
		t.Errorf("with its owner dead, the queue is listed as %q", r.Out)
	}
	// The first request may still go to the dead owner. Its outcome is unknown, so the retry may
	// add a duplicate.
	launchtest.Until(t, "another owner", func() bool { return request(others[0], "/q", "after").Code == 0 })
	launchtest.Until(t, "the dead node to show", func() bool {
		return weidatest.ListQueues(t, others[0])[0].CurrentReplicas == 2
	})
	cluster("node", "drain", others[1].Name).Want(t, 1, "", "--force")
	rest := weidatest.Start(t, nil, nil, "sub", others[1].URL("/q"), "--queue")
	cluster("queue", "delete", "/q", "--drain", "1m").Want(t, 0, "", "")
	if code := rest.AwaitExit(); code != 1 || !strings.Contains(rest.Log.String(), `there is no queue "/q"`) {
		t.Errorf("the consumer of a deleted queue ended with %d: %s", code, rest.Log)
	}
	if out := rest.Out.String(); !strings.Contains(out, "body 2\n") || !strings.Contains(out, "after\n") {
		t.Errorf("the queue had %q, want all confirmed, unconsumed messages", out)
	}
	oldOwner.Launch(t)
	oldOwner.Ready(t)
	launchtest.Until(t, "the queue to be deleted", func() bool { return len(weidatest.ListQueues(t, others[0])) == 0 })
	cluster("cluster", "restore", dir).Want(t, 0, "", "")
	cluster("queue", "set", "/q", "--max-unsettled", "7").Want(t, 0, "", "")
	consumeOne(t, oldOwner, oldOwner.URL("/q"), "body 2", 0)

	// A producer's messages stay in order, whichever nodes it and the consumer use.
	var lines strings.Builder
	const count = 2000
	for i := range count {
		fmt.Fprintln(&lines, i)
	}
	for i, n := range nodes {
		weidatest.Run(t, strings.NewReader(lines.String()), "send", n.URL("/q")).Want(t, 0, "", "2000 were accepted")
		r := weidatest.Run(t, nil, "sub", nodes[(i+1)%len(nodes)].URL("/q"), "--queue", "--count", fmt.Sprint(count))
		if r.Code != 0 || r.Out != lines.String() {
			t.Errorf("from %s: exit %d, %d bytes of %d, or out of order", n.Name, r.Code, len(r.Out), lines.Len())
		}
	}

	// Dead letters reach the dead-letter queue on any node. Only listed keys may publish.
	if r := cluster("queue", "create", "/dead", weidatest.Patiently, "--max-bytes", "4KiB",
		"--publish", "sha256:"+strings.Repeat("0", 64)); r.Code != 0 {
		t.Fatal(r.Err)
	}
	request(others[0], "/dead", "no").Want(t, 1, "", "may not publish")
	cluster("queue", "set", "/q", "--max-attempts", "1", "--dead-letter", "/dead").Want(t, 0, "", "")
	cluster("queue", "delete", "/dead").Want(t, 1, "", "dead letters of /q")
	// Queues in a cycle could be neither deleted nor restored from a backup.
	cluster("queue", "set", "/dead", "--max-attempts", "1", "--dead-letter", "/q").Want(t, 1, "", "cycle")
	// The change has taken effect, but this node may not yet know that the queue has restarted.
	// The first message does not fit into /dead, and must not block the second. Its consumer refuses
	// it midway, which uses up the credit, so the second must go to the next consumer.
	for _, body := range []string{strings.Repeat("x", 120<<10), "too long"} {
		launchtest.Until(t, "the queue to accept a message", func() bool {
			return request(others[0], "/q", body).Code == 0
		})
		weidatest.Run(t, nil, "sub", others[0].URL("/q"), "--queue", "--count", "1", "--max-bytes",
			"3").Want(t, 1, "", "--max-bytes 3")
	}
	launchtest.Until(t, "the dead letter", func() bool {
		return strings.Contains(weidatest.Run(t, nil, "queue", "peek", "/dead", "--raw", "--admin",
			others[1].Admin()).Out,
			"too long")
	})

	cluster("queue", "set", "/dead", "--max-bytes", "1MiB").Want(t, 0, "", "")
	launchtest.Until(t, "the large dead letter", func() bool {
		return strings.Contains(weidatest.Run(t, nil, "queue", "peek", "/dead", "--raw", "--admin",
			others[1].Admin()).Out, "xxx")
	})

	if r := cluster("queue", "list", weidatest.Patiently); r.Code != 0 {
		t.Fatal(r.Err)
	}
	last := weidatest.Owner(t, nodes, "/q")
	cluster("node", "drain", last.Name, weidatest.Patiently).Want(t, 0, "", "")
	moved := weidatest.ListQueues(t, others[0])[0].State
	if !strings.HasPrefix(moved, "ready on ") || moved == "ready on "+last.Name {
		t.Errorf("after draining %s, the queue is %s", last.Name, moved)
	}
	for _, n := range nodes {
		n.P.MustStop()
	}
}

// Of the messages that a consumer leaves unsettled, only the oldest loses an attempt.
func TestClusterExcusesPrefetchedMessages(t *testing.T) {
	t.Parallel()
	nodes := weidatest.ThreeNodes(t)
	weidatest.Configure(t, nodes)
	weidatest.LaunchAll(t, nodes)
	for _, args := range [][]string{{"/dead"}, {"/q", "--max-attempts", "1", "--dead-letter", "/dead"}} {
		create := []string{"queue", "create", weidatest.Patiently, "--admin", nodes[0].Admin()}
		if r := weidatest.Run(t, nil, append(create, args...)...); r.Code != 0 {
			t.Fatal(r.Err)
		}
	}
	weidatest.Run(t, strings.NewReader("poison\na\nb\n"), "send", nodes[0].URL("/q")).Want(t, 0, "", "3 were accepted")
	rt, err := weida.NewRuntime(weida.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = rt.Shutdown() }()
	s := rt.Subscriber(weida.ClientTLS{})
	if err := errors.Join(s.Subscribe(""), s.Connect(t.Context(), nodes[1].Socket("/q")), s.Grant("", 3)); err != nil {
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
	weidatest.Run(t, nil, "sub", nodes[2].Socket("/q"), "--queue", "--count", "2").Want(t, 0, "a\nb\n", "")
	weidatest.Run(t, nil, "sub", nodes[2].Socket("/dead"), "--queue", "--count", "1").Want(t, 0, "poison\n", "")
}

// A node that cannot read its key exits with an error that names the path.
func TestClusterReportsDamagedKey(t *testing.T) {
	t.Parallel()
	nodes := weidatest.ThreeNodes(t)
	weidatest.Configure(t, nodes)
	key := filepath.Join(nodes[0].Dir, "identity")
	if err := errors.Join(os.RemoveAll(key), os.WriteFile(key, []byte("damaged"), 0o600)); err != nil {
		t.Fatal(err)
	}
	weidatest.Run(t, nil, "broker", "run", "--config", filepath.Join(nodes[0].Dir, "broker.toml")).Want(t, 1, "", key)
}
