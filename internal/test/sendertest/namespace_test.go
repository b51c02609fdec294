package sendertest

import (
	"strconv"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// A sender on a network of its own, as in a container, needs the token and loses nothing.
func TestASenderInAnotherNamespace(t *testing.T) {
	needLong(t)
	t.Parallel()
	host, container := launchtest.TwoHosts(t)
	if err := host.Run("ip link set lo up"); err != nil {
		t.Fatal(err)
	}
	to := victoriaLogsOn(t, host, "9428")
	w := launchtest.NewWeir(t, t.TempDir(), "WEIR_SOURCE_HTTP_LISTEN=:4318",
		"WEIR_SOURCE_HTTP_TOKEN_FILE="+sinktest.File(t, "letmein\n"), "WEIR_SINK_TYPE=http",
		"WEIR_SINK_HTTP_URL=http://"+to.Address, "WEIR_SINK_HTTP_FORMAT=request")
	w.Program = host.Program(w.Program)
	w.Start()
	address := host.Address + ":4318"
	if err := container.Run("curl -sS --fail -d x " + address); err == nil || !strings.Contains(err.Error(), "401") {
		t.Errorf("without the token: got %v, want 401", err)
	}
	shell := container.Program("sh")
	curl := sender{
		send: func(t *testing.T, url string, count int) error {
			return execute(t, shell, []string{"curl.sh", url, strconv.Itoa(count)})
		},
		direct: func(t testing.TB) *server { return victoriaLogsOn(t, host, "9429") },
	}
	curl.sendThrough(t, w, "http://weir:letmein@"+address, to, large)
	curl.compareWithDirect(t, to, large.events)
}
