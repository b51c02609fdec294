//go:build cluster && faults && linux

package cluster

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/weir-agent/weir/cmd/weida/e2e/internal/weidatest"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/seedtest"
)

// network is a bridge with one network namespace per machine. It can drop packets between them.
type network struct {
	t   *testing.T
	hub string // namespace of the bridge and of the clients
}

const subnet = "10.203.0."

// need skips the test if a prerequisite is missing, or fails it if CI=true.
func need(t *testing.T, ok bool, what string) {
	t.Helper()
	if !ok {
		launchtest.Missing(t, errors.New(what))
	}
}

func newNetwork(t *testing.T) *network {
	t.Helper()
	need(t, os.Geteuid() == 0, "network namespaces need root")
	for _, program := range []string{"ip", "nft", "nsenter"} {
		_, err := exec.LookPath(program)
		need(t, err == nil, program+" is missing: install iproute2, nftables and util-linux")
	}
	n := &network{t: t, hub: fmt.Sprint("weida-", os.Getpid())}
	n.ip("netns", "add", n.hub)
	t.Cleanup(func() { n.ip("netns", "delete", n.hub) })
	n.inside(n.hub, "link", "add", "name", "hub0", "type", "bridge")
	n.inside(n.hub, "addr", "add", subnet+"254/24", "dev", "hub0")
	n.inside(n.hub, "link", "set", "hub0", "up")
	return n
}

func (n *network) ip(args ...string) { n.run("ip", args...) }

func (n *network) inside(ns string, args ...string) {
	n.run("ip", append([]string{"-n", ns}, args...)...)
}

func (n *network) run(name string, args ...string) {
	n.t.Helper()
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		n.t.Fatalf("%s %s: %v: %s", name, strings.Join(args, " "), err, out)
	}
}

func (n *network) ns(i int) string { return fmt.Sprint(n.hub, "-", i) }

// enter returns the command prefix for running on machine i. Unlike `ip netns exec`, it does not
// copy the mounts, which would keep other tests' disks busy.
func (n *network) enter(i int) []string { return []string{"nsenter", "--net=/run/netns/" + n.ns(i)} }

func (n *network) nft(machine int, rule string) {
	n.t.Helper()
	args := append(n.enter(machine)[1:], "nft", rule)
	n.run("nsenter", args...)
}

// machine creates machine i, counting from 1.
func (n *network) machine(i int) *weidatest.ClusterNode {
	n.t.Helper()
	ns := n.ns(i)
	n.ip("netns", "add", ns)
	n.t.Cleanup(func() { n.ip("netns", "delete", ns) })
	outer := fmt.Sprint("v", i)
	n.inside(n.hub, "link", "add", outer, "type", "veth", "peer", "name", "eth0", "netns", ns)
	n.inside(n.hub, "link", "set", outer, "master", "hub0", "up")
	host := fmt.Sprint(subnet, i)
	n.inside(ns, "addr", "add", host+"/24", "dev", "eth0")
	n.inside(ns, "link", "set", "eth0", "up")
	n.inside(ns, "link", "set", "lo", "up")
	n.nft(i, "add table inet cut; add chain inet cut in { type filter hook input priority 0; }")
	return &weidatest.ClusterNode{
		Name: fmt.Sprint("n", i), Dir: n.t.TempDir(), Peer: host + ":7444", Listen: host + ":7443",
		Inside: n.enter(i),
	}
}

// drop drops all packets from one machine to another.
func (n *network) drop(from, to int) {
	n.t.Helper()
	n.nft(to, fmt.Sprintf("add rule inet cut in ip saddr %s%d drop", subnet, from))
}

func (n *network) heal(machines int) {
	n.t.Helper()
	for i := range machines {
		n.nft(i+1, "flush chain inet cut in")
	}
}

// socket opens a UDP socket in the clients' namespace.
func (n *network) socket() net.PacketConn {
	n.t.Helper()
	type result struct {
		socket net.PacketConn
		err    error
	}
	opened := make(chan result)
	go func() {
		runtime.LockOSThread() // never unlocked, so the thread exits with the goroutine
		ns, err := os.Open("/run/netns/" + n.hub)
		if err == nil {
			err = unix.Setns(int(ns.Fd()), unix.CLONE_NEWNET)
			_ = ns.Close() // read-only
		}
		var r result
		if r.err = err; err == nil {
			r.socket, r.err = net.ListenPacket("udp4", subnet+"254:0")
		}
		opened <- r
	}()
	r := <-opened
	if r.err != nil {
		n.t.Fatal(r.err)
	}
	return r.socket
}

// fault is a temporary disruption of a cluster.
type fault struct {
	name  string
	begin func()
	end   func()
}

// shapes lists partition topologies for five machines. receives reports whether position pos gets
// packets from position other. Each fault assigns machines to positions at random.
var shapes = []struct {
	name     string
	receives func(pos, other int) bool
}{
	{"one alone", sides("01111")},
	{"two sides", sides("00111")},
	{"three islands of 3, 1 and 1", sides("00012")},
	{"three islands of 2, 2 and 1", sides("00112")},
	{"a bridge between two sides", sides("0011.")},
	{"a bridge between three and one", sides("0001.")},
	{"a ring of neighbours", func(pos, other int) bool { return (pos-other+5)%5 == 1 || (other-pos+5)%5 == 1 }},
	{"a one-way ring", func(pos, other int) bool { return (pos-other+5)%5 == 1 }},
	{"one receives nothing", func(pos, _ int) bool { return pos > 0 }},
	{"one cannot send", func(_, other int) bool { return other > 0 }},
	{"two cannot receive from three", func(pos, other int) bool { return pos > 1 || other < 2 }},
	{"three cannot receive from two", func(pos, other int) bool { return pos > 2 || other < 3 }},
	{"a one-way link is lost", func(pos, other int) bool { return pos != 0 || other != 1 }},
}

// sides connects the positions that have the same digit. A dot is connected to all.
func sides(layout string) func(pos, other int) bool {
	return func(pos, other int) bool {
		return layout[pos] == layout[other] || layout[pos] == '.' || layout[other] == '.'
	}
}

// partitions returns network faults. For three machines, it cuts every possible set of directed
// links. For five, it makes several passes over the shapes, each in random order.
func partitions(n *network, machines int) []fault {
	random := seedtest.Rand(n.t)
	var all []fault
	add := func(shape string, links [][2]int) {
		var names []string
		for _, l := range links {
			names = append(names, fmt.Sprintf("%d→%d", l[0], l[1]))
		}
		all = append(all, fault{shape + "cut " + strings.Join(names, " "), func() {
			for _, l := range links {
				n.drop(l[0], l[1])
			}
		}, func() { n.heal(machines) }})
	}
	if machines == 3 {
		links := [][2]int{{1, 2}, {2, 1}, {1, 3}, {3, 1}, {2, 3}, {3, 2}}
		for cut := 1; cut < 1<<len(links); cut++ {
			var some [][2]int
			for i, l := range links {
				if cut>>i&1 == 1 {
					some = append(some, l)
				}
			}
			add("", some)
		}
		random.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
		return all
	}
	for range 5 {
		for _, i := range random.Perm(len(shapes)) {
			shape, pos := shapes[i], random.Perm(machines)
			var cut [][2]int
			for from := range machines {
				for to := range machines {
					if from != to && !shape.receives(pos[to], pos[from]) {
						cut = append(cut, [2]int{from + 1, to + 1})
					}
				}
			}
			add(shape.name+": ", cut)
		}
	}
	return all
}

// processFaults returns faults that kill, pause or stop the nodes serving /q.
func processFaults(t *testing.T, nodes []*weidatest.ClusterNode) []fault {
	kill := func(which ...*weidatest.ClusterNode) {
		for _, node := range which {
			node.P.Signal(syscall.SIGKILL)
		}
		for _, node := range which {
			<-node.P.Exited()
		}
	}
	begin := func(which ...*weidatest.ClusterNode) { weidatest.LaunchAll(t, which) }
	var victim *weidatest.ClusterNode
	return []fault{
		{"kill the owner", func() { victim = weidatest.Owner(t, nodes, "/q"); kill(victim) }, func() { begin(victim) }},
		{
			"kill another", func() { victim = nodeExcept(nodes, weidatest.Owner(t, nodes, "/q")); kill(victim) },
			func() { begin(victim) },
		},
		{"kill all", func() { kill(nodes...) }, func() { begin(nodes...) }},
		{
			"pause the owner",
			func() { victim = weidatest.Owner(t, nodes, "/q"); victim.P.Signal(syscall.SIGSTOP) },
			func() { victim.P.Signal(syscall.SIGCONT) },
		},
		{"stop the owner", func() { victim = weidatest.Owner(t, nodes, "/q"); victim.P.MustStop() }, func() { begin(victim) }},
	}
}

// TestClusterLosesNothing kills, pauses and partitions nodes under load, one fault at a time, and
// accounts for every message. It runs for a minute on three nodes, or for CLUSTER_CHAOS split
// evenly between three and five. CLUSTER_FAULTS is a regular expression that selects faults by
// name.
func TestClusterLosesNothing(t *testing.T) {
	t.Parallel()
	text, long := os.LookupEnv("CLUSTER_CHAOS")
	if !long {
		clusterChaos(t, 3, time.Minute)
		return
	}
	duration, err := time.ParseDuration(text)
	if err != nil {
		t.Fatalf("CLUSTER_CHAOS: %v", err)
	}
	for _, machines := range []int{3, 5} {
		t.Run(fmt.Sprint(machines), func(t *testing.T) { clusterChaos(t, machines, duration/2) })
	}
}

func clusterChaos(t *testing.T, machines int, duration time.Duration) {
	n := newNetwork(t)
	var nodes []*weidatest.ClusterNode
	for i := range machines {
		nodes = append(nodes, n.machine(i+1))
	}
	weidatest.Configure(t, nodes)
	weidatest.LaunchAll(t, nodes)
	created := weidatest.Run(t, nil, "queue", "create", "/q", weidatest.Patiently, "--consume", "*",
		"--replicas", fmt.Sprint(machines),
		"--admin", nodes[0].Admin())
	if created.Code != 0 {
		t.Fatal(created.Err)
	}
	c := newClients(t, nodes, "/q", 32, n.socket())
	c.Large.Store(true)
	c.ConsumeWithSub(t, nodes[0].URL("/q"), "nsenter", "--net=/run/netns/"+n.hub)
	wanted, err := regexp.Compile(os.Getenv("CLUSTER_FAULTS"))
	if err != nil {
		t.Fatalf("CLUSTER_FAULTS: %v", err)
	}
	unwanted := func(f fault) bool { return !wanted.MatchString(f.name) }
	var kinds [][]fault // used alternately
	for _, kind := range [][]fault{
		slices.DeleteFunc(processFaults(t, nodes), unwanted), slices.DeleteFunc(partitions(n, machines), unwanted),
	} {
		if len(kind) > 0 {
			kinds = append(kinds, kind)
		}
	}
	c.Ledger.AwaitProgress(t)
	rng := rand.New(rand.NewPCG(uint64(machines), uint64(duration)))
	for i, end := 0, time.Now().Add(duration); time.Now().Before(end); i++ {
		kind := kinds[i%len(kinds)]
		f := kind[i/len(kinds)%len(kind)]
		var began time.Time
		c.InsideBodies(t, func() {
			c.Ledger.Gap()
			began = time.Now()
			f.begin()
			<-time.After(time.Duration(2+rng.IntN(10)) * time.Second) // how long the fault lasts
		})
		f.end()
		weidatest.Owner(t, nodes, "/q")
		lasted := time.Since(began).Round(time.Second)
		c.Ledger.AwaitProgress(t)
		t.Logf("%s for %v, no confirm for %v: %v", f.name, lasted, c.Ledger.Gap(), c.Ledger)
	}
	c.Finish(t)
	for _, node := range nodes {
		node.P.MustStop()
	}
}
