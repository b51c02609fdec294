package outage

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/weir-agent/weir/cmd/weir-bench/internal/proc"
	"github.com/weir-agent/weir/internal/test/launch"
)

// node is a `weida broker run` with a [cluster] section.
type node struct {
	name, config, admin, url string
	process                  *proc.Broker
}

const nodeConfig = `[broker]
data_dir = %q
socket = "none"
listen = [%q]
[trust]
anybody = true
[admin]
listen = ""
socket = %q
[cluster]
name = "bench"
node = %q
listen = %q
seeds = [%s]
peers = [%s]
max_store = "1000GB"
[log]
level = "error"
`

func newNodes(ctx context.Context, program, dir string) ([]*node, error) {
	var nodes []*node
	var keys, peers, clients []string
	for i := range 3 {
		name := fmt.Sprint("n", i+1)
		key, err := exec.CommandContext(ctx, program, "identity", "--identity",
			filepath.Join(dir, name, "identity")).Output()
		if err != nil {
			return nil, fmt.Errorf("identity: %w", err)
		}
		peer, err := launch.FreeAddress()
		if err != nil {
			return nil, err
		}
		client, err := launch.FreeAddress()
		if err != nil {
			return nil, err
		}
		keys, peers, clients = append(keys, string(bytes.TrimSpace(key))), append(peers, peer), append(clients, client)
		nodes = append(nodes, &node{
			name: name, config: filepath.Join(dir, name+".toml"), admin: filepath.Join(dir, name+".sock"),
			url: "weida://" + keys[i] + "@" + client + "/q",
		})
	}
	list := func(all []string) string { return `"` + strings.Join(all, `", "`) + `"` }
	for i, n := range nodes {
		text := fmt.Sprintf(nodeConfig, filepath.Join(dir, n.name), clients[i], n.admin, n.name, peers[i], list(peers),
			list(keys))
		if err := os.WriteFile(n.config, []byte(text), 0o600); err != nil {
			return nil, err
		}
	}
	return nodes, nil
}

// start starts the node and waits until it is ready.
func (n *node) start(ctx context.Context, program string) (err error) {
	n.process, err = proc.StartBroker(ctx, proc.BrokerOptions{Program: program, Config: n.config, Log: os.Stderr})
	if err != nil {
		return fmt.Errorf("node %s: %w", n.name, err)
	}
	return nil
}

// startAll starts the nodes concurrently, because they wait for each other.
func startAll(ctx context.Context, program string, nodes []*node) error {
	errs := make([]error, len(nodes))
	var wg sync.WaitGroup
	for i, n := range nodes {
		wg.Go(func() { errs[i] = n.start(ctx, program) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

// startWithQueue starts the nodes, and creates the queue /q with the given flags.
func startWithQueue(ctx context.Context, program string, nodes []*node, flags ...string) error {
	if err := startAll(ctx, program, nodes); err != nil {
		return err
	}
	args := append([]string{"queue", "create", "/q", "--consume", "*", "--wait", "1m", "--admin", nodes[0].admin}, flags...)
	if out, err := exec.CommandContext(ctx, program, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("queue create: %w: %s", err, out)
	}
	return nil
}

func killAll(nodes []*node) {
	for _, n := range nodes {
		if n.process != nil {
			_ = n.process.Kill() // it may already have exited
		}
	}
}

// awaitReady waits until the node has caught up.
func (n *node) awaitReady(ctx context.Context, program string) error {
	list := exec.CommandContext(ctx, program, "queue", "list", "--wait", "1m", "--admin", n.admin)
	if out, err := list.CombinedOutput(); err != nil {
		return fmt.Errorf("node %s is not up to date: %w: %s", n.name, err, out)
	}
	return nil
}

// waitCaughtUp waits until every node has caught up.
func waitCaughtUp(ctx context.Context, program string, nodes []*node) error {
	for _, n := range nodes {
		if err := n.awaitReady(ctx, program); err != nil {
			return err
		}
	}
	time.Sleep(settleTime)
	return nil
}

func owns(ctx context.Context, program string, n *node) bool {
	out, err := exec.CommandContext(ctx, program, "queue", "list", "--admin", n.admin).Output()
	return err == nil && bytes.Contains(out, []byte("ready on "+n.name))
}

func urls(nodes []*node) []string {
	all := make([]string, len(nodes))
	for i, n := range nodes {
		all[i] = n.url
	}
	return all
}
