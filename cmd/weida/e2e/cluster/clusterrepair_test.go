//go:build cluster

package cluster

import (
	"strings"
	"testing"

	"github.com/weir-agent/weir/cmd/weida/e2e/internal/weidatest"
	"github.com/weir-agent/weir/internal/test/launchtest"
)

// A failed message waits, and every node can move and purge, whichever owns the queue.
func TestClusterDelaysAndRepairs(t *testing.T) {
	t.Parallel()
	nodes := weidatest.ThreeNodes(t)
	weidatest.Configure(t, nodes)
	weidatest.LaunchAll(t, nodes)
	queue := func(node int, args ...string) weidatest.Result {
		return weidatest.Run(t, nil, append([]string{"queue"}, append(args, "--admin", nodes[node].Admin())...)...)
	}
	// On a starved machine, a queue can change its owner at any time. That fails a command, and ends a delay.
	until := func(what string, done func() bool) { launchtest.Until(t, what, done) }
	queue(0, "create", "/q", "--retry-delay", "soon").Want(t, 1, "", `retry_delay is "soon"`)
	address := map[string]string{}
	for _, path := range []string{"/q", "/other"} {
		r := queue(0, "create", path, weidatest.Patiently, "--consume", "*", "--retry-delay", "1h")
		if r.Code != 0 {
			t.Fatal(r.Err)
		}
		address[path] = strings.Fields(r.Out)[0]
	}
	send := func(body string) {
		until("a confirm", func() bool { return weidatest.Run(t, nil, "request", address["/q"], "--data", body).Code == 0 })
	}
	consume := func(flags ...string) *weidatest.Process {
		return weidatest.Start(t, nil, nil, append([]string{"sub", "--queue", "--wait", "1m", address["/q"]}, flags...)...)
	}
	has := func(path, text string) bool { return strings.Contains(queue(0, "peek", path).Out, text) }
	until("a delayed message", func() bool {
		send("too long")
		consume("--max-bytes", "3").Wait()
		return has("/q", "delayed")
	})
	for node := range nodes {
		send("moved")
		until("a move", func() bool {
			r := queue(node, "requeue", "/q", "--to", "/other")
			return strings.Contains(r.Out, ", 0 left in /q") && has("/other", "moved")
		})
		until("a purge", func() bool { return queue(node, "purge", "/other", "--yes").Code == 0 })
		if has("/other", "moved") {
			t.Errorf("a purge through node %d has left the message", node)
		}
	}
	weidatest.Run(t, nil, "sub", "--queue", "--wait", "1m", address["/q"]+"q").Want(t, 1, "", `there is no queue "/qq"`)
}
