//go:build linux || darwin

package broker

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/weir-agent/weir/cmd/weida/e2e/internal/weidatest"
	"github.com/weir-agent/weir/cmd/weida/internal/brokerapi"
	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/queue"
)

const patiently = "--wait=90s"

// consumerRig is a broker or a cluster with the queues /q and /dead, and a way to start consumers of /q.
type consumerRig struct {
	*testing.T
	driver    []string
	size      int // the number of nodes; 1 is a standalone broker
	binary    string
	nodes     []*brokerNode
	quic, web []string // the addresses of /q
	sent      int
}

type brokerNode struct {
	name, dir string
	process   *weidatest.Process
}

func (n *brokerNode) file() string  { return filepath.Join(n.dir, "broker.toml") }
func (n *brokerNode) admin() string { return filepath.Join(n.dir, "admin.sock") }

func (n *brokerNode) launch(r *consumerRig) {
	n.process = weidatest.StartCommand(r.T, nil, nil, exec.Command(r.binary, "broker", "run", "--config", n.file()))
}

// queueSetup holds the settings that scenarios vary. maxAttempts is required.
type queueSetup struct {
	maxAttempts, maxUnsettled int
	idleTimeout               string
	waitForQueues             bool
}

func (r *consumerRig) isCluster() bool { return r.size > 1 }

// start starts the brokers, and creates the queues.
func (r *consumerRig) start(s queueSetup) {
	s.maxUnsettled = cmp.Or(s.maxUnsettled, 256)
	for i := range r.size {
		dir, err := os.MkdirTemp("", "weida") // the name of the test would make it too long for a socket
		weidatest.Succeed(r.T, err)
		r.Cleanup(func() { weidatest.Succeed(r.T, os.RemoveAll(dir)) })
		r.nodes = append(r.nodes, &brokerNode{name: fmt.Sprint("n", i+1), dir: dir})
	}
	var sections []string
	if r.isCluster() {
		r.binary = clusterBinary(r.T)
		sections = r.clusterSections()
	} else {
		r.binary = weidatest.Binary(r.T)
		sections = []string{fmt.Sprintf(`
			[[queue]]
			path = "/q"
			retry_delay = "100ms"
			max_attempts = %d
			max_unsettled = %d
			dead_letter = "/dead"
			[[queue]]
			path = "/dead"`, s.maxAttempts, s.maxUnsettled)}
	}
	for i, n := range r.nodes {
		weidatest.Succeed(r.T, os.WriteFile(n.file(), fmt.Appendf(nil, `
			trust.anybody = true
			admin.listen = ""
			web.listen = [%q]
			[broker]
			data_dir = %q
			listen = [%q]
			socket = "none"
			idle_timeout = %q
			wait_for_queues = %t
			%s
			`, testaddr.Reserve(r.T), n.dir, testaddr.Reserve(r.T), cmp.Or(s.idleTimeout, "30s"), s.waitForQueues,
			sections[i]), 0o600))
	}
	r.launch()
	if r.isCluster() {
		r.command("queue", "create", "/dead", patiently)
		r.command("queue", "create", "/q", patiently, "--consume=*", "--retry-delay=100ms", "--dead-letter=/dead",
			"--max-attempts", strconv.Itoa(s.maxAttempts), "--max-unsettled", strconv.Itoa(s.maxUnsettled))
	}
}

// clusterBinary returns $CLUSTER_BINARY, or builds one.
func clusterBinary(t *testing.T) string {
	if path := os.Getenv("CLUSTER_BINARY"); path != "" {
		return path
	}
	return launchtest.Build(t, "cmd/weida", "-tags=cluster")
}

// clusterSections returns the [cluster] section of each node. All clusters have the same name.
func (r *consumerRig) clusterSections() (sections []string) {
	var keys, seeds []string
	for _, n := range r.nodes {
		dir, err := weida.OpenIdentityDir(filepath.Join(n.dir, "identity"))
		weidatest.Succeed(r.T, err)
		id, err := dir.Current()
		weidatest.Succeed(r.T, err)
		keys = append(keys, strconv.Quote(id.Fingerprint().String()))
		seeds = append(seeds, strconv.Quote(testaddr.Reserve(r.T)))
	}
	for i, n := range r.nodes {
		sections = append(sections, fmt.Sprintf(`
			[cluster]
			name = "test"
			node = %q
			listen = %s
			seeds = [%s]
			peers = [%s]
			max_store = "8GB"`, n.name, seeds[i], strings.Join(seeds, ","), strings.Join(keys, ",")))
	}
	return sections
}

// launch starts all nodes, and waits until they serve their queues.
func (r *consumerRig) launch() {
	for _, n := range r.nodes {
		n.launch(r)
	}
	r.quic, r.web = nil, nil
	for _, n := range r.nodes {
		p := n.process
		urls := strings.Fields(p.AwaitText(p.Out, func(s string) bool {
			return strings.Contains(s, "web://") && strings.HasSuffix(s, "\n")
		}))
		web := slices.IndexFunc(urls, func(url string) bool { return strings.HasPrefix(url, "web://") })
		r.quic = append(r.quic, strings.TrimSuffix(urls[0], "/q")+"/q") // a cluster node prints no path
		r.web = append(r.web, strings.TrimSuffix(urls[web], "/q")+"/q")
	}
	r.command("queue", "list", patiently)
}

// command runs an administrative command, which must succeed, and returns its output.
func (r *consumerRig) command(args ...string) string {
	r.Helper()
	cmd := exec.Command(r.binary, append(args, "--admin", r.nodes[0].admin())...)
	result := weidatest.StartCommand(r.T, nil, nil, cmd).Wait()
	if result.Code != 0 {
		r.Fatalf("weida %v: %s", args, result.Err)
	}
	return result.Out
}

// owner returns the node that serves /q.
func (r *consumerRig) owner() *brokerNode {
	if !r.isCluster() {
		return r.nodes[0]
	}
	i := -1
	r.until("an owner", func(q, _ brokerapi.Queue) bool {
		i = slices.IndexFunc(r.nodes, func(n *brokerNode) bool { return q.State == "ready on "+n.name })
		return i >= 0
	})
	return r.nodes[i]
}

// send queues n messages with an instruction, and returns their names, which sort in that order.
func (r *consumerRig) send(n int, instruction string) (names []string) {
	ctx, cancel := context.WithTimeout(r.Context(), launch.Timeout)
	defer cancel()
	// A node that has just been frozen may not know the outcome of a send. A producer resends under the same id.
	producer, err := queue.DialProducer(ctx, queue.ProducerOptions{}, r.quic[0])
	weidatest.Succeed(r.T, err)
	for range n {
		r.sent++
		name := fmt.Sprintf("m%03d", r.sent)
		names = append(names, name)
		_, err := producer.Send(ctx, queue.Message{Body: []byte(name + " " + instruction)})
		weidatest.Succeed(r.T, err)
	}
	weidatest.Succeed(r.T, producer.Close())
	return names
}

func (r *consumerRig) consume() *weidatest.Process {
	args := append(slices.Clone(r.driver[1:]), strings.Join(r.quic, ","), strings.Join(r.web, ","))
	return weidatest.StartCommand(r.T, nil, nil, exec.Command(r.driver[0], args...))
}

// until waits for a condition on /q and /dead. It waits through a restart of the brokers.
func (r *consumerRig) until(what string, condition func(q, dead brokerapi.Queue) bool) {
	r.Helper()
	client := brokerapi.NewClient(r.nodes[0].admin())
	known := map[string]brokerapi.Queue{}
	defer func() {
		if r.Failed() {
			r.Logf("the queues were last seen as %+v", known)
		}
	}()
	launchtest.Until(r.T, what, func() bool {
		queues, err := client.Queues(r.Context())
		clear(known)
		for _, q := range queues {
			if !q.Unknown && (q.Path == "/q" || q.Path == "/dead") {
				known[q.Path] = q
			}
		}
		return err == nil && len(known) == 2 && condition(known["/q"], known["/dead"])
	})
}

// await waits until the queues have that many messages, none of them with a consumer.
func (r *consumerRig) await(left, letters int) {
	r.Helper()
	r.until(fmt.Sprintf("%d messages and %d dead letters", left, letters), func(q, dead brokerapi.Queue) bool {
		if dead.Messages > letters {
			r.Fatalf("there are %d dead letters, want %d", dead.Messages, letters)
		}
		return q.Messages == left && q.Unsettled+q.Dead == 0 && dead.Messages == letters
	})
}
