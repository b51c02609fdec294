//go:build linux || darwin

package broker

import (
	"flag"
	"maps"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-agent/weir/cmd/weida/e2e/internal/weidatest"
	"github.com/weir-agent/weir/cmd/weida/internal/brokerapi"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/testtier"
)

// TestConsumerBehaviour holds the consumers of all clients to one behaviour, on one broker and on a cluster of three
// nodes. It tests the Go client, or the driver whose command follows -args, as each other client's check.sh does.
//
// A driver gets a queue's QUIC addresses and its web addresses, each as a comma-separated list. It consumes from all
// addresses of one kind, with its client's defaults. Each message is "NAME VERB N". The driver prints NAME on a line,
// and then acts on VERB:
//
//	wait     wait for N ms, as for a database, and settle
//	block    the same, but without letting an event loop run
//	requeue  return the message on its first N deliveries, and settle it on the next
//	reject   reject the message
//	leave    settle, leave the loop and close
//	abandon  leave the loop and close without settling, as an exception does
//	crash    exit after N ms, without closing
func TestConsumerBehaviour(t *testing.T) {
	testtier.Full(t)
	driver := flag.Args()
	if len(driver) == 0 {
		driver = []string{launchtest.Build(t, "cmd/weida/e2e/broker/testdata/consumer")}
	}
	run := func(setup string, nodes int, scenarios map[string]func(*consumerRig)) {
		for name, scenario := range scenarios {
			t.Run(setup+"/"+name, func(t *testing.T) {
				t.Parallel()
				scenario(&consumerRig{T: t, driver: driver, size: nodes})
			})
		}
	}
	run("one broker", 1, consumerScenarios())
	// A cluster takes seconds to start. For the other clients, the short form keeps the scenarios with a failover.
	onCluster := consumerScenarios()
	if testing.Short() && flag.NArg() > 0 {
		maps.DeleteFunc(onCluster, func(name string, _ func(*consumerRig)) bool {
			return !strings.Contains(name, "restart")
		})
	}
	run("cluster", 3, onCluster)
	run("cluster", 3, clusterScenarios())
	switch {
	case !testing.Short():
		run("one broker", 1, startOrderScenarios(everyStartOrder))
		run("cluster", 3, startOrderScenarios(everyStartOrder))
	case flag.NArg() == 0:
		run("one broker", 1, startOrderScenarios(consumerFirst))
		fallthrough
	default:
		run("cluster", 3, startOrderScenarios(consumerFirst))
	}
}

// startOrderScenarios has consumers that wait for a missing queue, and consumers that are refused and try again.
func startOrderScenarios(orders []string) map[string]func(*consumerRig) {
	scenarios := map[string]func(*consumerRig){}
	add := func(name string, kind clientKind, waitForQueues bool) {
		scenarios["start order, "+name] = func(r *consumerRig) { r.startInOrders(orders, kind, waitForQueues) }
	}
	add("waiting consumers", programs, true)
	if otherClient := flag.NArg() > 0; otherClient {
		return scenarios
	}
	add("refused hubs", edgeAndHub, false)
	if !testing.Short() {
		add("refused consumers", programs, false)
		add("waiting hubs", edgeAndHub, true)
	}
	return scenarios
}

// defaultPrefetch is that of every client.
const defaultPrefetch = 64

func consumerScenarios() map[string]func(*consumerRig) {
	return map[string]func(*consumerRig){
		"one handler outlasts the idle timeout": func(r *consumerRig) {
			r.start(queueSetup{maxAttempts: 1, idleTimeout: "6s"})
			r.wantOnce(slices.Concat(r.send(1, "wait 8000"), r.send(3, "wait 0")))
		},
		"blocking handlers outlast the idle timeout": func(r *consumerRig) {
			r.start(queueSetup{maxAttempts: 1, idleTimeout: "6s"})
			r.wantOnce(r.send(60, "block 150"))
		},
		"a returned message comes again": func(r *consumerRig) {
			r.start(queueSetup{maxAttempts: 3})
			names := r.send(5, "requeue 2")
			r.wantOnce(slices.Repeat(names, 3))
		},
		"a rejected message is a dead letter at once": func(r *consumerRig) {
			r.start(queueSetup{maxAttempts: 1_000_000})
			bad := r.send(1, "reject 0")
			good := r.send(3, "wait 0")
			p := r.consume()
			r.await(0, 1)
			r.wantDeadLetter(bad[0] + " reject 0")
			r.wantRuns(p, slices.Concat(bad, good))
		},
		"bad messages do not block good ones": func(r *consumerRig) {
			r.start(queueSetup{maxAttempts: 1_000_000})
			r.send(70, "requeue 1000000")
			r.send(70, "wait 0")
			r.consume()
			r.await(70, 0)
		},
		"strict order holds during a retry": func(r *consumerRig) {
			r.start(queueSetup{maxAttempts: 5, maxUnsettled: 1})
			before, retried, after := r.send(30, "wait 10"), r.send(1, "requeue 2"), r.send(30, "wait 0")
			r.wantRuns(r.consume(), slices.Concat(before, slices.Repeat(retried, 3), after))
		},
		"one consumer has one prefetch window": func(r *consumerRig) {
			r.start(queueSetup{maxAttempts: 1})
			r.send(1, "wait 1000") // time to connect to every address
			busy := r.send(1, "wait 600000")
			r.send(3*defaultPrefetch, "wait 0")
			p := r.consume()
			p.AwaitText(p.Out, weidatest.Contains(busy[0]))
			r.until("prefetched messages", func(q, _ brokerapi.Queue) bool {
				if q.Consumers > 1 || q.Unsettled > defaultPrefetch {
					r.Fatalf("the queue counts %d consumers with %d unsettled messages", q.Consumers, q.Unsettled)
				}
				return q.Unsettled >= defaultPrefetch-1
			})
		},
		"leaving the loop costs no attempt": func(r *consumerRig) {
			r.start(queueSetup{maxAttempts: 1})
			for i, name := range r.send(3, "leave 0") {
				r.consume().Wait().Want(r.T, 0, name+"\n", "")
				r.await(2-i, 0)
			}
		},
		"only the abandoned message loses an attempt": func(r *consumerRig) {
			r.start(queueSetup{maxAttempts: 1})
			r.send(2, "wait 0")
			bad := r.send(1, "abandon 0")
			r.send(3, "wait 0")
			r.consume().Wait()
			r.await(3, 1)
			r.wantDeadLetter(bad[0] + " abandon 0")
		},
		"a message abandoned as it arrives loses an attempt": func(r *consumerRig) {
			r.start(queueSetup{maxAttempts: 1})
			p := r.consume()
			r.send(1, "wait 0")
			r.await(0, 0)
			bad := r.send(1, "abandon 0")
			p.Wait()
			r.await(0, 1)
			r.wantDeadLetter(bad[0] + " abandon 0")
		},
		"a crash costs one attempt": func(r *consumerRig) {
			r.start(queueSetup{maxAttempts: 1, idleTimeout: "6s"})
			bad := r.send(1, "crash 1000")
			r.send(3*defaultPrefetch, "wait 0")
			r.consume().Wait()
			r.await(3*defaultPrefetch, 1)
			r.wantDeadLetter(bad[0] + " crash 1000")
		},
		"independent queues are all consumed": func(r *consumerRig) {
			other := &consumerRig{T: r.T, size: r.size, sent: 100}
			r.start(queueSetup{maxAttempts: 1})
			other.start(queueSetup{maxAttempts: 1})
			names := slices.Concat(r.send(5, "wait 0"), other.send(5, "wait 0"))
			r.quic = append(r.quic, other.quic...)
			r.web = append(r.web, other.web...)
			r.wantOnce(names)
		},
		"a rolling restart repeats only the jobs in progress": func(r *consumerRig) {
			r.wantFewRepeats(func() {
				for _, n := range r.nodes { // the queue's owner, and the node that the consumer uses
					n.process.MustStop()
					n.launch(r)
					n.process.AwaitText(n.process.Out, weidatest.Contains("web://"))
					r.command("queue", "list", patiently)
				}
			})
		},
		"every broker is killed and restarted": func(r *consumerRig) {
			r.start(queueSetup{maxAttempts: 5})
			names := r.send(40, "wait 20")
			p := r.consume()
			p.AwaitText(p.Out, weidatest.Contains(names[5]))
			r.killAll()
			r.launch()
			names = append(names, r.send(10, "wait 0")...)
			r.await(0, 0)
			for _, name := range names {
				p.AwaitText(p.Out, weidatest.Contains(name))
			}
		},
		"the queue does not exist": func(r *consumerRig) {
			r.start(queueSetup{maxAttempts: 1})
			for i := range r.nodes {
				r.quic[i] += "q"
				r.web[i] += "q"
			}
			r.consume().Wait().Want(r.T, 1, "", `there is no queue "/qq"`)
		},
	}
}

// clusterScenarios returns those that one broker has no equivalent of.
func clusterScenarios() map[string]func(*consumerRig) {
	return map[string]func(*consumerRig){
		"node drain repeats only the job in progress": func(r *consumerRig) {
			r.wantFewRepeats(func() { r.command("node", "drain", r.owner().name) })
		},
		"queue set repeats only the job in progress": func(r *consumerRig) {
			r.wantFewRepeats(func() { r.command("queue", "set", "/q", "--retry-delay", "200ms", patiently) })
		},
		"strict order holds while each node hangs in turn": func(r *consumerRig) {
			r.start(queueSetup{maxAttempts: 1_000_000, maxUnsettled: 1})
			names := r.send(30, "wait 10")
			p := r.consume()
			for i, n := range r.nodes {
				p.AwaitText(p.Out, weidatest.Contains(names[len(names)-30]))
				n.process.Signal(syscall.SIGSTOP)
				p.AwaitText(p.Out, weidatest.Contains(names[len(names)-1]))
				n.process.Signal(syscall.SIGCONT)
				if i < len(r.nodes)-1 {
					r.command("queue", "list", patiently)
					names = append(names, r.send(30, "wait 10")...)
				}
			}
			if got := firstRuns(p.Out.String()); !slices.Equal(got, names) {
				r.Errorf("the handler first ran on %v, want %v", got, names)
			}
		},
	}
}

// firstRuns returns the names in a driver's output, without their repeats.
func firstRuns(output string) (names []string) {
	for name := range strings.FieldsSeq(output) {
		if !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}

// wantFewRepeats calls handOver while a consumer has a full window of jobs that it is too slow to finish.
func (r *consumerRig) wantFewRepeats(handOver func()) {
	// Each handover repeats the job in progress, and any whose settlement is on its way. A rolling restart has several.
	const mostRepeats = 15
	r.start(queueSetup{maxAttempts: 1})
	names := r.send(100, "wait 80")
	p := r.consume()
	p.AwaitText(p.Out, weidatest.Contains(names[2]))
	handOver()
	r.await(0, 0)
	output := p.AwaitText(p.Out, func(s string) bool { return len(firstRuns(s)) == len(names) })
	repeats := strings.Count(output, "\n") - len(names)
	r.Logf("%d of %d jobs ran twice", repeats, len(names))
	if repeats > mostRepeats {
		r.Errorf("want at most %d repeats", mostRepeats)
	}
}

// wantOnce lets a consumer empty the queue, and checks that its handler ran once for each element of names.
func (r *consumerRig) wantOnce(names []string) {
	p := r.consume()
	r.await(0, 0)
	got := awaitRuns(p, len(names))
	slices.Sort(got)
	slices.Sort(names)
	if !slices.Equal(got, names) {
		r.Errorf("the handler ran on %v, want %v", got, names)
	}
}

// wantRuns checks that the handler runs on names, in that order.
func (r *consumerRig) wantRuns(p *weidatest.Process, names []string) {
	if got := awaitRuns(p, len(names)); !slices.Equal(got, names) {
		r.Errorf("the handler ran on %v, want %v", got, names)
	}
}

func awaitRuns(p *weidatest.Process, n int) []string {
	return strings.Fields(p.AwaitText(p.Out, func(s string) bool { return strings.Count(s, "\n") >= n }))
}

func (r *consumerRig) wantDeadLetter(body string) {
	if got := r.command("queue", "peek", "/dead", "--raw"); got != body {
		r.Errorf("the dead letter is %q, want %q", got, body)
	}
}
