package sendertest

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/launch"
	"github.com/weir-agent/weir/internal/launch/launchtest"
	"github.com/weir-agent/weir/internal/ledger"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// A sender on a network of its own, as in a container, needs the token and loses nothing through kills.
func TestASenderInAnotherNamespace(t *testing.T) {
	needLong(t)
	t.Parallel()
	host, container := launchtest.TwoHosts(t)
	dir := t.TempDir()
	w := launchtest.NewWeir(t, dir, "WEIR_SOURCE_HTTP_LISTEN=:4318", "WEIR_SOURCE_HTTP_FORMAT=lines",
		"WEIR_SOURCE_HTTP_TOKEN_FILE="+sinktest.File(t, "letmein\n"), "WEIR_SINK_FILE_FORMAT=lines")
	w.Program = host.Program(w.Program)
	w.Start()
	url := host.Address + ":4318"
	if err := container.Run("curl -sS --fail -d x " + url); err == nil || !strings.Contains(err.Error(), "401") {
		t.Errorf("without the token: got %v, want 401", err)
	}
	curl := launchtest.Start(t, exec.Command(container.Program("sh"), "curl.sh", "http://weir:letmein@"+url, "100000"))
	for range large.kills {
		w.AwaitStatus("a request", func(st launch.Status) bool {
			return st.Shards[0].Appended > 0 || isClosed(curl.Exited())
		})
		w.Kill()
		w.Start()
	}
	if curl.AwaitExit() != 0 {
		t.Fatal(curl.Log)
	}
	w.AwaitStatus("the end of the backlog", launch.Status.Settled)
	text, err := os.ReadFile(filepath.Join(dir, "delivered.jsonl"))
	if err != nil {
		t.Fatal(err)
	}
	var arrived ledger.Arrived
	for line := range strings.Lines(string(text)) {
		arrived.Deliver(strings.TrimSuffix(strings.TrimPrefix(line, `{"_msg":"event `), "\"}\n"), ledger.Delivery{})
	}
	got := ledger.Balance(acked(100_000), &arrived)
	if t.Log(got); got.Err() != nil {
		t.Error(got.Err())
	}
}
