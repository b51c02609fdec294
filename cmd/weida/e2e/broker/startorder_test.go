//go:build linux || darwin

package broker

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/weir-agent/weir/cmd/weida/e2e/internal/weidatest"
	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/weida/queue"
)

// A start order has a letter for the broker, the queue, the producer and the consumer. A queue that comes before its
// broker is from the broker's previous run, so its place among the clients makes no difference.
var (
	everyStartOrder = strings.Fields(`
		pcbq cpbq pbcq cbpq pbqc cbqp bpcq bcpq bpqc bcqp bqpc bqcp
		qpcb qcpb qpbc qcbp qbpc qbcp`)
	consumerFirst = []string{"cbqp", "bcqp"}
)

// clientKind starts the clients of one queue, which keep trying until the test ends.
type clientKind struct {
	producer func(r *consumerRig, path string) (send func(name string))
	consumer func(r *consumerRig, path string) (output func() string)
}

var (
	programs   = clientKind{startProducer, superviseDriver}
	edgeAndHub = clientKind{startEdge, startHub}
)

// deployment is one start order, with a queue of its own.
type deployment struct {
	path, stepsLeft string
	send            func(name string)
	output          func() string
}

// startInOrders runs all orders side by side. Then it deletes and restores queues under their running clients.
func (r *consumerRig) startInOrders(orders []string, kind clientKind, waitForQueues bool) {
	r.start(queueSetup{maxAttempts: 1, waitForQueues: waitForQueues})
	var all []*deployment
	advanceTo := func(step string) (paths []string) {
		for _, d := range all {
			clients, rest, found := strings.Cut(d.stepsLeft, step)
			d.stepsLeft = rest
			for _, client := range clients {
				if client == 'c' {
					d.output = kind.consumer(r, d.path)
				} else {
					d.send = kind.producer(r, d.path)
					d.send("first")
				}
			}
			if found {
				paths = append(paths, d.path)
			}
		}
		return paths
	}
	awaitEverywhere := func(name string) {
		for _, d := range all {
			launchtest.Until(r.T, "the "+name+" job of "+d.path, func() bool { return strings.Contains(d.output(), name) })
		}
	}
	var existing []string
	for _, order := range orders {
		steps, exists := strings.CutPrefix(order, "q")
		all = append(all, &deployment{path: "/" + order, stepsLeft: steps})
		if exists {
			existing = append(existing, "/"+order)
		}
	}
	r.createQueues(existing)
	r.killAll()
	advanceTo("b")
	r.launch()
	missing := advanceTo("q")
	r.letClientsConnect()
	r.createQueues(missing)
	advanceTo("the end")
	awaitEverywhere("first")

	restore := r.deleteQueues(missing[:2])
	r.letClientsConnect()
	restore()
	for _, d := range all {
		d.send("second")
	}
	awaitEverywhere("second")
}

// letClientsConnect returns once a consumer that starts after the others has done a job.
func (r *consumerRig) letClientsConnect() {
	r.send(1, "leave 0")
	r.consume().Wait()
	r.await(0, 0)
}

func (r *consumerRig) killAll() {
	for _, n := range r.nodes {
		n.process.Kill()
	}
}

func queueSections(paths []string) (text string) {
	for _, path := range paths {
		text += fmt.Sprintf("\n[[queue]]\npath = %q\n", path)
	}
	return text
}

// reconfigure restarts a standalone broker with an edited file.
func (r *consumerRig) reconfigure(edit func(string) string) {
	n := r.nodes[0]
	n.process.MustStop()
	text, err := os.ReadFile(n.file())
	weidatest.Succeed(r.T, err)
	weidatest.Succeed(r.T, os.WriteFile(n.file(), []byte(edit(string(text))), 0o600))
	r.launch()
}

func (r *consumerRig) createQueues(paths []string) {
	if !r.isCluster() {
		r.reconfigure(func(text string) string { return text + queueSections(paths) })
		return
	}
	for _, path := range paths {
		r.command("queue", "create", path, patiently, "--consume=*", "--max-bytes=1MB")
	}
}

func (r *consumerRig) deleteQueues(paths []string) (restore func()) {
	if !r.isCluster() {
		r.reconfigure(func(text string) string { return strings.Replace(text, queueSections(paths), "", 1) })
		return func() { r.createQueues(paths) }
	}
	backup := filepath.Join(r.TempDir(), "backup")
	r.command("queue", "list", patiently)
	r.command("cluster", "backup", backup)
	for _, path := range paths {
		r.command("queue", "delete", path, "--force")
	}
	return func() { r.command("cluster", "restore", backup) }
}

// withPath returns addresses of /q as a list of those of another queue.
func withPath(addresses []string, path string) string {
	var list []string
	for _, address := range addresses {
		list = append(list, strings.TrimSuffix(address, "/q")+path)
	}
	return strings.Join(list, ",")
}

// supervise runs a program again whenever it fails, as a service manager does. A program that hangs stays as it is.
func (r *consumerRig) supervise(program func(context.Context) error) {
	var running sync.WaitGroup
	r.Cleanup(running.Wait)
	running.Go(func() {
		for program(r.Context()) != nil {
			select {
			case <-time.After(500 * time.Millisecond):
			case <-r.Context().Done():
				return
			}
		}
	})
}

func startProducer(r *consumerRig, path string) func(string) {
	addresses := strings.Split(withPath(r.quic, path), ",")
	return func(name string) {
		r.supervise(func(ctx context.Context) error {
			producer, err := queue.DialProducer(ctx, queue.ProducerOptions{}, addresses...)
			if err != nil {
				return err
			}
			defer producer.Close()
			_, err = producer.Send(ctx, queue.Message{Body: []byte(name + " wait 0")})
			return err
		})
	}
}

func superviseDriver(r *consumerRig, path string) func() string {
	args := append(slices.Clone(r.driver[1:]), withPath(r.quic, path), withPath(r.web, path))
	output := new(launch.Buffer)
	r.supervise(func(ctx context.Context) error {
		driver := exec.CommandContext(ctx, r.driver[0], args...)
		driver.Stdout = output
		return driver.Run()
	})
	return output.String
}

func (r *consumerRig) startWeir(settings string) *launch.Node {
	dir, err := os.MkdirTemp("", "weir") // the name of the test would make it too long for a socket
	weidatest.Succeed(r.T, err)
	r.Cleanup(func() { weidatest.Succeed(r.T, os.RemoveAll(dir)) })
	n, err := launch.NewWeir(launchtest.Build(r.T, "cmd/weir"), dir, "max_bytes = '2MiB'\n"+settings)
	weidatest.Succeed(r.T, err)
	r.Cleanup(n.Close)
	weidatest.Succeed(r.T, n.Start())
	return n
}

func startEdge(r *consumerRig, path string) func(string) {
	edge := r.startWeir(launch.EdgeSettings(withPath(r.quic, path)))
	return func(name string) {
		_, err := edge.Run([]byte(name), "push")
		weidatest.Succeed(r.T, err)
	}
}

func startHub(r *consumerRig, path string) func() string {
	file := filepath.Join(r.TempDir(), "delivered")
	r.startWeir(launch.ConsumerSettings(withPath(r.quic, path)) + fmt.Sprintf("[sink.file]\npath = %q\n", file))
	return func() string {
		delivered, _ := os.ReadFile(file) // it may not exist yet
		return string(delivered)
	}
}
