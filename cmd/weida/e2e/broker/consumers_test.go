//go:build linux || darwin

package broker

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-agent/weir/cmd/weida/e2e/internal/weidatest"
	"github.com/weir-agent/weir/cmd/weida/internal/brokerapi"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/internal/test/testtier"
)

// TestConsumerBehaviour holds the consumers of all clients to one behaviour. It tests the Go client, or the
// driver whose command follows -args, as each other client's check.sh does.
//
// A driver gets a queue's QUIC and web addresses, and consumes with its client's defaults. Each message is
// "NAME VERB N". The driver prints NAME on a line, and then acts on VERB:
//
//	wait     wait for N ms, as for a database, and settle
//	block    the same, but without letting an event loop run
//	requeue  return the message on its first N deliveries, and settle it on the next
//	leave    settle, leave the loop and close
//	abandon  leave the loop and close without settling, as an exception does
func TestConsumerBehaviour(t *testing.T) {
	testtier.Full(t)
	driver := flag.Args()
	if len(driver) == 0 {
		driver = []string{launchtest.Build(t, "cmd/weida/e2e/broker/testdata/consumer")}
	}
	for name, scenario := range map[string]func(*consumerRig){
		"one handler outlasts the idle timeout": func(r *consumerRig) {
			r.start(1, `idle_timeout = "6s"`)
			r.wantOnce(slices.Concat(r.send(1, "wait 8000"), r.send(3, "wait 0")))
		},
		"blocking handlers outlast the idle timeout": func(r *consumerRig) {
			r.start(1, `idle_timeout = "6s"`)
			r.wantOnce(r.send(60, "block 150"))
		},
		"a returned message comes again": func(r *consumerRig) {
			r.start(3, "")
			names := r.send(5, "requeue 2")
			r.wantOnce(slices.Repeat(names, 3))
		},
		"bad messages do not block good ones": func(r *consumerRig) {
			r.start(1_000_000, "")
			r.send(70, "requeue 1000000")
			r.send(70, "wait 0")
			r.consume()
			r.await(70, 0)
		},
		"leaving the loop costs no attempt": func(r *consumerRig) {
			r.start(1, "")
			for i, name := range r.send(3, "leave 0") {
				r.consume().Wait().Want(r.T, 0, name+"\n", "")
				r.await(2-i, 0)
			}
		},
		"only the abandoned message loses an attempt": func(r *consumerRig) {
			r.start(1, "")
			r.send(2, "wait 0")
			bad := r.send(1, "abandon 0")
			r.send(3, "wait 0")
			r.consume().Wait()
			r.await(3, 1)
			weidatest.Run(r.T, nil, "queue", "peek", "/dead", "--raw", "--admin", r.admin).
				Want(r.T, 0, bad[0]+" abandon 0", "")
		},
		"the broker is killed and restarted": func(r *consumerRig) {
			r.start(5, "")
			names := r.send(40, "wait 20")
			p := r.consume()
			p.AwaitText(p.Out, weidatest.Contains(names[5]))
			r.broker.Kill()
			r.launch()
			names = append(names, r.send(10, "wait 0")...)
			r.await(0, 0)
			for _, name := range names {
				p.AwaitText(p.Out, weidatest.Contains(name))
			}
		},
		"the queue does not exist": func(r *consumerRig) {
			r.start(1, "")
			r.addresses = []string{r.addresses[0] + "q", r.addresses[1] + "q"}
			r.consume().Wait().Want(r.T, 1, "", `there is no queue "/qq"`)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			scenario(&consumerRig{T: t, driver: driver})
		})
	}
}

// consumerRig is a broker with the queues /q and /dead, and a way to start consumers of /q.
type consumerRig struct {
	*testing.T
	driver      []string
	file, admin string
	broker      *weidatest.Process
	addresses   []string
	sent        int
}

// start starts the broker. settings go into its [broker] section.
func (r *consumerRig) start(maxAttempts int, settings string) {
	dir, err := os.MkdirTemp("", "weida") // the name of the test would make it too long for a socket
	weidatest.Succeed(r.T, err)
	r.Cleanup(func() { weidatest.Succeed(r.T, os.RemoveAll(dir)) })
	r.file = filepath.Join(dir, "broker.toml")
	r.admin = filepath.Join(dir, "admin.sock")
	weidatest.Succeed(r.T, os.WriteFile(r.file, fmt.Appendf(nil, `
		trust.anybody = true
		admin.listen = ""
		web.listen = [%q]
		[broker]
		data_dir = %q
		listen = [%q]
		socket = "none"
		%s
		[[queue]]
		path = "/q"
		retry_delay = "100ms"
		max_attempts = %d
		dead_letter = "/dead"
		[[queue]]
		path = "/dead"
		`, testaddr.Reserve(r.T), dir, testaddr.Reserve(r.T), settings, maxAttempts), 0o600))
	r.launch()
}

func (r *consumerRig) launch() {
	var urls []string
	r.broker, urls = weidatest.Broker(r.T, r.file, 2)
	r.addresses = []string{urls[0], urls[2]}
}

// send queues n messages with an instruction, and returns their names, which sort in that order.
func (r *consumerRig) send(n int, instruction string) (names []string) {
	var lines strings.Builder
	for range n {
		r.sent++
		name := fmt.Sprintf("m%03d", r.sent)
		names = append(names, name)
		fmt.Fprintln(&lines, name, instruction)
	}
	weidatest.Run(r.T, strings.NewReader(lines.String()), "send", r.addresses[0]).Want(r.T, 0, "", "")
	return names
}

func (r *consumerRig) consume() *weidatest.Process {
	return weidatest.StartCommand(r.T, nil, nil, exec.Command(r.driver[0], slices.Concat(r.driver[1:], r.addresses)...))
}

// await waits until the queues have that many messages, none of them with a consumer.
func (r *consumerRig) await(left, dead int) {
	r.Helper()
	client := brokerapi.NewClient(r.admin)
	launchtest.Until(r.T, fmt.Sprintf("%d messages and %d dead letters", left, dead), func() bool {
		queues, err := client.Queues(r.Context())
		weidatest.Succeed(r.T, err)
		if queues[1].Messages > dead {
			r.Fatalf("there are %d dead letters, want %d", queues[1].Messages, dead)
		}
		return queues[0].Messages == left && queues[0].Unsettled+queues[0].Dead == 0 && queues[1].Messages == dead
	})
}

// wantOnce lets a consumer empty the queue, and checks that its handler ran once for each element of names.
func (r *consumerRig) wantOnce(names []string) {
	p := r.consume()
	r.await(0, 0)
	got := strings.Fields(p.AwaitText(p.Out, func(s string) bool { return strings.Count(s, "\n") >= len(names) }))
	slices.Sort(got)
	slices.Sort(names)
	if !slices.Equal(got, names) {
		r.Errorf("the handler ran on %v, want %v", got, names)
	}
}
