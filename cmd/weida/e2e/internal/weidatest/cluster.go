//go:build cluster

package weidatest

import (
	"cmp"
	"encoding/json"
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

// Patiently lets a new queue or connector take as long as it needs beside other clusters.
const Patiently = "--wait=90s"

// ClusterNode is one node of a test cluster. Its directory survives restarts.
type ClusterNode struct {
	Name, Dir, Peer, Listen string
	Data                    string // data directory; default Dir
	Spare                   bool   // a replacement node, not listed in seeds
	key                     weida.Fingerprint
	Inside                  []string // command prefix, for example to enter a namespace
	Program                 string   // binary to run; default the one under test
	P                       *Process
}

func (n *ClusterNode) Admin() string { return filepath.Join(n.Dir, "a") }

// URL returns the network address of a queue.
func (n *ClusterNode) URL(queue string) string {
	return fmt.Sprintf("weida://%v@%s%s", n.key, n.Listen, queue)
}

// Socket returns the Unix socket address of a queue.
func (n *ClusterNode) Socket(queue string) string {
	return weida.Address{Carrier: weida.OverUnix, Local: filepath.Join(n.Dir, "s"), Path: queue}.String()
}

func (n *ClusterNode) dataDir() string { return cmp.Or(n.Data, n.Dir) }

// Configure writes the configuration of each node.
func Configure(t *testing.T, nodes []*ClusterNode) {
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
		if keys = append(keys, n.key.String()); !n.Spare {
			seeds = append(seeds, n.Peer)
		}
	}
	list := func(all []string) string { return `["` + strings.Join(all, `", "`) + `"]` }
	for _, n := range nodes {
		text := fmt.Sprintf("[broker]\ndata_dir = %q\nsocket = %q\nlisten = [%q]\n[trust]\nanybody = true\n"+
			"[admin]\nlisten = \"\"\nsocket = %q\n[cluster]\nname = \"test\"\nnode = %q\nlisten = %q\nseeds = "+
			"%s\npeers = %s\n"+
			"max_store = \"8GB\"\n",
			n.dataDir(), filepath.Join(n.Dir, "s"), n.Listen, n.Admin(), n.Name, n.Peer, list(seeds), list(keys))
		if err := os.WriteFile(filepath.Join(n.Dir, "broker.toml"), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// Launch starts the node. Call ready to wait until it is serving.
func (n *ClusterNode) Launch(t *testing.T) {
	t.Helper()
	args := append(slices.Clone(n.Inside), cmp.Or(n.Program, Binary(t)), "broker", "run", "--config",
		filepath.Join(n.Dir, "broker.toml"))
	p := StartCommand(t, nil, nil, exec.Command(args[0], args[1:]...))
	n.P = p
	t.Cleanup(func() {
		if stderr := p.Log.String(); t.Failed() {
			t.Logf("the end of the log of %s:\n%s", n.Name, stderr[max(0, len(stderr)-4000):])
		}
	})
}

func (n *ClusterNode) Ready(t *testing.T) {
	t.Helper()
	n.P.AwaitText(n.P.Out, func(s string) bool { return strings.Count(s, "\n") == 2 })
}

// ThreeNodes returns three local nodes that are not yet started.
func ThreeNodes(t *testing.T) []*ClusterNode { return NewNodes(t, 3) }

func NewNodes(t *testing.T, n int) []*ClusterNode {
	t.Helper()
	var nodes []*ClusterNode
	for i := range n {
		name := fmt.Sprint("n", i+1)
		nodes = append(nodes,
			&ClusterNode{Name: name, Dir: t.TempDir(), Peer: testaddr.Reserve(t), Listen: testaddr.Reserve(t)})
	}
	return nodes
}

func LaunchAll(t *testing.T, nodes []*ClusterNode) {
	t.Helper()
	for _, n := range nodes {
		n.Launch(t)
	}
	for _, n := range nodes {
		n.Ready(t)
	}
}

// Owner waits until a queue has an owner and returns it.
func Owner(t *testing.T, nodes []*ClusterNode, queue string) *ClusterNode {
	t.Helper()
	var found *ClusterNode
	launchtest.Until(t, "an owner of "+queue, func() bool {
		for _, q := range ListQueues(t, nodes[0]) {
			i := slices.IndexFunc(nodes,
				func(n *ClusterNode) bool { return q.Path == queue && q.State == "ready on "+n.Name })
			if i >= 0 {
				found = nodes[i]
			}
		}
		return found != nil
	})
	return found
}

func ListQueues(t *testing.T, n *ClusterNode) []brokerapi.Queue {
	t.Helper()
	r := Run(t, nil, "queue", "list", "--json", "--admin", n.Admin())
	var all brokerapi.Queues
	if err := json.Unmarshal([]byte(r.Out), &all); err != nil {
		t.Fatalf("%v: %+v", err, r)
	}
	return all.Queues
}
