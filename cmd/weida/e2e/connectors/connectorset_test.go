//go:build cluster && servers && linux

package connectors

import (
	"slices"
	"strings"
	"testing"

	"github.com/weir-agent/weir/cmd/weida/e2e/internal/weidatest"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// A connector with an outdated password gets the current one, and keeps its address and certificate authority.
func TestClusterChangesAConnectorInPlace(t *testing.T) {
	t.Parallel()
	creds := newCredentials(t)
	mosquitto := startMosquitto(t, creds)
	nodes := weidatest.ThreeNodes(t)
	weidatest.Configure(t, nodes)
	weidatest.LaunchAll(t, nodes)
	try := func(args ...string) weidatest.Result {
		return weidatest.Run(t, nil, append(args, "--admin", nodes[0].Admin())...)
	}
	must := func(args ...string) string {
		t.Helper()
		r := try(args...)
		if r.Code != 0 {
			t.Fatalf("%v: %s", args, r.Err)
		}
		return r.Out
	}
	must("queue", "create", "/in", weidatest.Patiently)
	must("queue", "create", "/out", weidatest.Patiently)
	create := slices.Concat([]string{"connector", "create", "in", "--queue", "/in", "--wait", "0", "--from"},
		mosquitto.login)
	must(append(create, "--password-file", sinktest.File(t, "outdated\n"))...)
	launchtest.Until(t, "a refused login", func() bool { return strings.Contains(must("connector", "list"), "degraded") })

	try(create...).Want(t, 1, "", "change it with weida connector set")
	try("connector", "set", "other", "--max-in-flight", "1").Want(t, 1, "", "not found")
	try("connector", "set", "in", "--convert", "nonsense").Want(t, 1, "", "convert")
	set := []string{"connector", "set", "in", weidatest.Patiently, "--password-file", creds.password}
	must(set...)
	before := must("connector", "list", "--json")
	must(set...)
	must(create...)
	if after := must("connector", "list", "--json"); after != before {
		t.Errorf("repeating the commands has changed %s to %s", before, after)
	}

	must(slices.Concat([]string{"connector", "create", "out", "--queue", "/out", weidatest.Patiently, "--to"},
		mosquitto.login)...)
	weidatest.Run(t, nil, "request", nodes[0].URL("/out"), "--data", "hello").Want(t, 0, "\n", "")
	weidatest.Run(t, nil, "sub", nodes[0].Socket("/in"), "--queue", "--count", "1").Want(t, 0, "hello\n", "")
}
