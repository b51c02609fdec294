//go:build cluster && (linux || darwin)

package cluster

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/weir-agent/weir/cmd/weida/e2e/internal/weidatest"
	"github.com/weir-agent/weir/cmd/weida/internal/brokerapi"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/weida"
	queues "github.com/weir-agent/weir/weida/queue"
)

// numbered returns a producer's nth message. Some are larger than what a node keeps for a resend.
func numbered(producer, n int) []byte {
	padding := 100
	if n%100 == 99 {
		padding = 100 << 10
	}
	return fmt.Appendf(nil, "%d %d %s", producer, n, strings.Repeat("x", padding))
}

// oneWayLoad is a producer on each node that sends to /q without confirms.
type oneWayLoad struct {
	t     *testing.T
	nodes []*weidatest.ClusterNode
	stop  atomic.Bool
	sent  []chan int
}

func startOneWayLoad(t *testing.T, nodes []*weidatest.ClusterNode) *oneWayLoad {
	rt, err := weida.NewRuntime(weida.Options{})
	weidatest.Succeed(t, err)
	t.Cleanup(func() { weidatest.Succeed(t, rt.Shutdown()) })
	l := &oneWayLoad{t: t, nodes: nodes}
	for i, node := range nodes {
		pusher := rt.Pusher(weida.ClientTLS{})
		weidatest.Succeed(t, pusher.Connect(t.Context(), node.URL("/q")))
		sent := make(chan int, 1)
		l.sent = append(l.sent, sent)
		go func() {
			pace := time.NewTicker(4 * time.Millisecond)
			defer pace.Stop()
			n := 0
			for ; !l.stop.Load(); n++ {
				body := numbered(i, n)
				// A full queue blocks only a message whose length it knows.
				if pusher.Send(t.Context(), weida.Meta{ContentLen: uint64(len(body))}, body) != nil {
					break
				}
				<-pace.C
			}
			sent <- n
		}()
	}
	return l
}

func (l *oneWayLoad) await(what string, condition func(brokerapi.Queue) bool) {
	launchtest.Until(l.t, what, func() bool {
		q := weidatest.ListQueues(l.t, l.nodes[0])[0]
		return !q.Unknown && condition(q)
	})
}

// finish checks that the queue has each producer's messages once, whole and in order.
func (l *oneWayLoad) finish() {
	t := l.t
	l.stop.Store(true)
	left := 0
	for _, sent := range l.sent {
		left += <-sent
	}
	t.Logf("%d messages were sent", left)
	consumer, err := queues.DialConsumer(t.Context(), queues.ConsumerOptions{}, l.nodes[0].Socket("/q"))
	weidatest.Succeed(t, err)
	defer consumer.Close()
	defer time.AfterFunc(weidatest.TestTimeout, func() { _ = consumer.Close() }).Stop()
	next := make([]int, len(l.nodes))
	for job, err := range consumer.Messages(t.Context()) {
		weidatest.Succeed(t, err)
		var producer, n int
		_, err = fmt.Sscan(string(job.Body), &producer, &n)
		if err != nil || !bytes.Equal(job.Body, numbered(producer, n)) {
			t.Fatalf("got the damaged message %.12q", job.Body)
		}
		if n != next[producer] { // the rest shows whether a message is late or lost
			t.Errorf("got the message %.12q, want number %d of that producer", job.Body, next[producer])
		}
		job.Ack()
		next[producer] = n + 1
		if left--; left == 0 {
			return
		}
	}
	t.Fatalf("%d messages are missing", left)
}

func TestClusterKeepsOneWayMessagesThroughHandovers(t *testing.T) {
	t.Parallel()
	s := idleSite(t)
	s.must("queue", "create", "/q", weidatest.Patiently, "--max-bytes", "200KiB")
	load := startOneWayLoad(t, s.nodes)
	awaitProgress := func() {
		load.await("messages at the new owner", func(q brokerapi.Queue) bool { return q.Admitted > 150 })
	}

	// The owner holds messages that do not fit, and their producers are blocked.
	awaitProgress()
	owner := weidatest.Owner(t, s.nodes, "/q")
	load.await("a full queue", func(q brokerapi.Queue) bool { return q.Bytes > 90<<10 })
	s.must("queue", "set", "/q", weidatest.Patiently, "--max-bytes", "500MB")
	awaitProgress()
	s.must("queue", "set", "/q", weidatest.Patiently, "--max-unsettled", "500")
	awaitProgress()
	s.must("node", "drain", owner.Name)
	load.await("another owner", func(q brokerapi.Queue) bool {
		return strings.HasPrefix(q.State, "ready on") && q.State != "ready on "+owner.Name
	})
	awaitProgress()
	load.finish()
}

// A consumer uses one node at a time, so a node that is cut off from the others must not keep it.
func TestClusterNodeWithoutAnOwnerSendsItsConsumersAway(t *testing.T) {
	t.Parallel()
	s := idleSite(t)
	s.must("queue", "create", "/q", weidatest.Patiently, "--consume", "*")
	owner := weidatest.Owner(t, s.nodes, "/q")
	others := slices.DeleteFunc(slices.Clone(s.nodes), func(n *weidatest.ClusterNode) bool { return n == owner })
	consumer := weidatest.Start(t, nil, nil, "sub", "--queue", others[0].URL("/q"))
	weidatest.Run(t, nil, "request", owner.URL("/q"), "--data", "hello").Want(t, 0, "\n", "")
	consumer.AwaitText(consumer.Out, weidatest.Contains("hello"))
	owner.P.Kill()
	others[1].P.Kill()
	consumer.AwaitText(consumer.Log, weidatest.Contains("cannot reach an owner"))
}

// The owner sends the first message to a node that hangs. It must not wait there while later ones are delivered.
func TestClusterKeepsStrictOrderWhenAConsumerFailsOver(t *testing.T) {
	t.Parallel()
	s := idleSite(t)
	s.must("queue", "create", "/q", weidatest.Patiently, "--consume", "*", "--max-unsettled", "1")
	owner := weidatest.Owner(t, s.nodes, "/q")
	other := s.nodes[(slices.Index(s.nodes, owner)+1)%len(s.nodes)]
	producer, err := queues.DialProducer(t.Context(), queues.ProducerOptions{}, owner.URL("/q"))
	weidatest.Succeed(t, err)
	defer producer.Close()
	send := func(body string) {
		_, err := producer.Send(t.Context(), queues.Message{Body: []byte(body)})
		weidatest.Succeed(t, err)
	}
	consumer := weidatest.Start(t, nil, nil, "sub", "--queue", other.URL("/q"), owner.URL("/q"))
	send("first")
	launchtest.Until(t, "a settled message", func() bool { return weidatest.ListQueues(t, owner)[0].Settled == 1 })
	other.P.Signal(syscall.SIGSTOP)
	defer other.P.Signal(syscall.SIGCONT)
	send("second")
	send("third")
	got := consumer.AwaitText(consumer.Out, weidatest.Contains("third"))
	if !strings.Contains(got, "second\nthird") {
		t.Errorf("the consumer got %q", got)
	}
}

// A node that stops costs the jobs that it relays no attempt, whichever side then ends the consumer's link.
func TestClusterStoppingARelayCostsNoAttempt(t *testing.T) {
	t.Parallel()
	s := idleSite(t)
	s.must("queue", "create", "/dead", weidatest.Patiently)
	s.must("queue", "create", "/q", weidatest.Patiently, "--consume", "*",
		"--max-attempts", "1", "--dead-letter", "/dead")
	owner := weidatest.Owner(t, s.nodes, "/q")
	relay := s.nodes[(slices.Index(s.nodes, owner)+1)%len(s.nodes)]

	// Each worker begins one job, and never finishes it.
	var jobs []string
	begin := func(job, address string) (*weida.Runtime, *weida.Events) {
		jobs = append(jobs, job)
		rt, err := weida.NewRuntime(weida.Options{})
		weidatest.Succeed(t, err)
		t.Cleanup(func() { weidatest.Succeed(t, rt.Shutdown()) })
		worker := rt.Subscriber(weida.ClientTLS{})
		events := worker.Events()
		weidatest.Succeed(t, worker.Subscribe(""))
		weidatest.Succeed(t, worker.Connect(t.Context(), address))
		weidatest.Succeed(t, worker.Grant("", 1))
		weidatest.Run(t, nil, "request", owner.URL("/q"), "--data", job).Want(t, 0, "\n", "")
		in, err := worker.Recv(t.Context())
		weidatest.Succeed(t, err)
		_, err = in.Collect(100)
		weidatest.Succeed(t, err)
		return rt, events
	}
	begin("stays on QUIC", relay.URL("/q"))
	begin("stays on the socket", relay.Socket("/q"))
	leaver, events := begin("leaves when told", relay.URL("/q"))

	relay.P.Signal(syscall.SIGTERM)
	for told := false; !told; {
		event, err := events.Next(t.Context())
		weidatest.Succeed(t, err)
		_, told = event.(weida.Lost)
	}
	weidatest.Succeed(t, leaver.Shutdown())

	next := weidatest.Start(t, nil, nil, "sub", "--queue", owner.URL("/q"))
	launchtest.Until(t, "every job to be settled or dead", func() bool {
		all := weidatest.ListQueues(t, owner)
		dead, q := all[0], all[1]
		if dead.Messages > 0 {
			t.Fatalf("dead letters: %s", weidatest.Run(t, nil, "queue", "peek", "/dead", "--admin", owner.Admin()).Out)
		}
		return int(q.Settled) == len(jobs)
	})
	for _, job := range jobs {
		next.AwaitText(next.Out, weidatest.Contains(job))
	}
}
