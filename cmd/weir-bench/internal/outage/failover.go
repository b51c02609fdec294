package outage

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/weidasink"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/queue"
)

const (
	clusterProducers = 4
	// requestTimeout is how long a producer waits for a confirm before it retries.
	requestTimeout = 5 * time.Second
	// retryPause is the delay before a retry.
	retryPause = 100 * time.Millisecond
	// settleTime is how long the cluster runs undisturbed after a failover or a restart.
	settleTime = 2 * time.Second
	// resumeTimeout bounds how long producers may wait for the next owner of the queue.
	resumeTimeout = time.Minute
)

// Stop describes how stopping one node affected the cluster's clients.
type Stop struct {
	Node    int           // 1-based
	Owner   bool          // the node owned the queue
	Publish time.Duration // longest wait for a confirm
	Deliver time.Duration // longest gap between deliveries
	Failed  int           // retried requests
	Took    time.Duration // time until the process exited
	// Late is the longest timer delay in this process, a measure of how busy the machine was.
	Late time.Duration
}

// Failover runs three nodes with one queue and stops them in turn with signal, while producers send
// one message at a time and consumers read. SIGKILL always targets the queue's owner. program is a
// weida binary built with -tags cluster. onStop is called after each stop.
func Failover(ctx context.Context, program string, signal syscall.Signal, stops int, onStop func(Stop)) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	dir, err := os.MkdirTemp("", "weir-bench")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	nodes, err := newNodes(ctx, program, dir)
	if err != nil {
		return err
	}
	defer killAll(nodes)
	if err := startWithQueue(ctx, program, nodes); err != nil {
		return err
	}
	rt, err := weida.NewRuntime(weida.Options{})
	if err != nil {
		return err
	}
	defer func() {
		cancel()
		_ = rt.Shutdown() // does not affect the results
	}()
	w := &waits{}
	go w.watch(ctx)
	if err := w.startClients(ctx, rt, nodes); err != nil {
		return err
	}
	for i := range stops {
		if err := waitCaughtUp(ctx, program, nodes); err != nil {
			return err
		}
		at := i % len(nodes)
		if signal == syscall.SIGKILL {
			at = max(0, slices.IndexFunc(nodes, func(n *node) bool { return owns(ctx, program, n) }))
		}
		stop, err := w.stop(ctx, program, nodes[at], signal)
		if err != nil {
			return fmt.Errorf("node %s: %w", nodes[at].name, err)
		}
		stop.Node = at + 1
		onStop(stop)
	}
	return nil
}

// stop stops a node, waits for the producers to resume, and restarts it.
func (w *waits) stop(ctx context.Context, program string, n *node, signal syscall.Signal) (Stop, error) {
	owner := owns(ctx, program, n)
	w.reset()
	began := time.Now()
	end := n.process.Stop
	if signal == syscall.SIGKILL {
		end = n.process.Kill
	}
	if err := end(); err != nil {
		return Stop{}, err
	}
	took := time.Since(began)
	if err := w.resumed(ctx); err != nil {
		return Stop{}, err
	}
	time.Sleep(settleTime)
	stop := w.read()
	stop.Owner, stop.Took = owner, took
	return stop, n.start(ctx, program)
}

// waits tracks the clients' longest waits since the last reset.
type waits struct {
	mu         sync.Mutex
	publish    time.Duration
	deliver    time.Duration
	delivered  time.Time
	failed     int
	late       time.Duration
	waiting    int // producers whose first message since the reset is not confirmed
	generation int // counts resets
}

func (w *waits) reset() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.publish, w.deliver, w.delivered, w.failed, w.late = 0, 0, time.Now(), 0, 0
	w.waiting = clusterProducers + 1
	w.generation++
}

// resumed waits until each producer has a confirm for a message first sent after the last reset.
func (w *waits) resumed(ctx context.Context) error {
	for end := time.Now().Add(resumeTimeout); ; time.Sleep(settleTime / 100) {
		w.mu.Lock()
		waiting := w.waiting
		w.mu.Unlock()
		switch {
		case waiting == 0:
			return nil
		case ctx.Err() != nil:
			return ctx.Err()
		case time.Now().After(end):
			return fmt.Errorf("%d producers had no message confirmed for %v", waiting, resumeTimeout)
		}
	}
}

func (w *waits) read() Stop {
	w.mu.Lock()
	defer w.mu.Unlock()
	return Stop{
		Publish: w.publish, Deliver: max(w.deliver, time.Since(w.delivered)), Failed: w.failed, Late: w.late,
	}
}

// watch measures timer delays until ctx is done.
func (w *waits) watch(ctx context.Context) {
	const interval = 10 * time.Millisecond
	for ctx.Err() == nil {
		began := time.Now()
		time.Sleep(interval)
		w.mu.Lock()
		w.late = max(w.late, time.Since(began)-interval)
		w.mu.Unlock()
	}
}

// startClients connects producers and consumers to all nodes.
func (w *waits) startClients(ctx context.Context, rt *weida.Runtime, nodes []*node) error {
	for range clusterProducers {
		r := rt.Requester(weida.ClientTLS{})
		for _, n := range nodes {
			if err := r.Connect(ctx, n.url); err != nil {
				return err
			}
		}
		go w.produce(ctx, func(ctx context.Context, id record.ID, body []byte) error {
			in, err := r.Request(ctx, weida.Meta{Extensions: []weida.Extension{
				{Key: weidasink.RecordIDExtension, Value: string(id[:])},
			}}, body)
			if err == nil {
				_, err = in.Collect(0)
			}
			return err
		})
	}
	sink, err := weidasink.New(weidasink.Options{
		URL: strings.Join(urls(nodes), ","), RequiredAck: weidasink.AckReplicated,
	})
	if err != nil {
		return err
	}
	context.AfterFunc(ctx, func() { _ = sink.Close() }) // does not affect the results
	// Use weir's sink as one more producer.
	go w.produce(ctx, func(ctx context.Context, id record.ID, body []byte) error {
		r := record.Record{Payload: body}
		r.ID = id
		o := sink.Deliver(ctx, sinks.Batch{Records: []record.Record{r}, Attempt: 1})[0]
		if o.Verdict != sinks.Delivered {
			return errors.New(o.Reason)
		}
		return nil
	})
	id, err := weida.GenerateIdentity()
	if err != nil {
		return err
	}
	for _, n := range nodes {
		options := queue.ConsumerOptions{Runtime: rt, TLS: weida.ClientTLS{Identity: id}, Credit: math.MaxInt32}
		consumer, err := queue.DialConsumer(ctx, options, n.url)
		if err != nil {
			return err
		}
		go w.consume(ctx, consumer)
	}
	return nil
}

// produce sends one message at a time, retrying each until it is confirmed.
func (w *waits) produce(ctx context.Context, send func(ctx context.Context, id record.ID, body []byte) error) {
	body := make([]byte, 256)
	for last := 0; ctx.Err() == nil; {
		var id record.ID
		_, _ = rand.Read(id[:]) // it never fails
		began := time.Now()
		w.mu.Lock()
		generation := w.generation
		w.mu.Unlock()
		for tries := 0; ; tries++ {
			call, cancel := context.WithTimeout(ctx, requestTimeout)
			err := send(call, id, body)
			cancel()
			if err == nil || ctx.Err() != nil {
				w.mu.Lock()
				w.publish = max(w.publish, time.Since(began))
				w.failed += tries
				if generation > last {
					last = generation
					w.waiting--
				}
				w.mu.Unlock()
				break
			}
			time.Sleep(retryPause)
		}
	}
}

func (w *waits) consume(ctx context.Context, consumer *queue.Consumer) {
	defer consumer.Close()
	for d, err := range consumer.Messages(ctx) {
		if err != nil {
			return
		}
		now := time.Now()
		w.mu.Lock()
		w.deliver, w.delivered = max(w.deliver, now.Sub(w.delivered)), now
		w.mu.Unlock()
		d.Ack()
	}
}
