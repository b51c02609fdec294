//go:build unix

package broker

import (
	"encoding/json"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-agent/weir/cmd/weida/e2e/internal/weidatest"
)

// A stalled consumer may print messages that have since been redelivered to another. At most one
// delivery of each message is marked as the first.
func TestRedeliveriesAreMarked(t *testing.T) {
	_, file := weidatest.BrokerDir(t, "[[queue]]\npath = \"/q\"\n")
	t.Setenv("WEIDA_BROKER_IDLE_TIMEOUT", "5s") // how long the stalled consumer keeps its messages
	p, urls := weidatest.Broker(t, file, 1)
	const messages = 200
	request := func(n int) {
		t.Helper()
		var in strings.Builder
		for i := range n {
			fmt.Fprintln(&in, n, i)
		}
		weidatest.Run(t, strings.NewReader(in.String()), "request", urls[1]).Want(t, 0, strings.Repeat("\n", n), "")
	}
	paused := weidatest.Start(t, nil, nil, "sub", urls[0], "--queue", "--json", "--quiet")
	request(1)
	paused.AwaitText(paused.Out, weidatest.Contains("\n"))
	paused.Signal(syscall.SIGSTOP)
	request(messages)
	other := weidatest.Start(t, nil, nil, "sub", urls[0], "--queue", "--json", "--quiet")
	taken := other.AwaitText(other.Out, func(s string) bool { return strings.Count(s, "\n") >= messages })
	paused.Signal(syscall.SIGCONT)
	taken += paused.Stop().Out
	first, redeliveries := map[string]int{}, 0
	for line := range strings.Lines(taken) {
		var m struct {
			Payload string
			Attempt int
		}
		if err := json.Unmarshal([]byte(line), &m); err != nil || m.Attempt < 1 {
			t.Fatalf("%v: %s", err, line)
		}
		if m.Attempt > 1 {
			redeliveries++
			continue
		}
		if first[m.Payload]++; first[m.Payload] > 1 {
			t.Errorf("two deliveries of %s are marked as the first", m.Payload)
		}
	}
	if redeliveries == 0 {
		t.Error("no delivery is marked as a redelivery")
	}
	other.MustStop()
	p.MustStop()
}
