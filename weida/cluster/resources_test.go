//go:build cluster

package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/weida"
)

// Validation and commit are atomic, even when nodes change different resources concurrently. Here
// one node makes a queue the dead-letter queue of another while a second node deletes it.
func TestClusterValidatesConcurrentChanges(t *testing.T) {
	t.Parallel()
	nodes, _ := startQueue(t, 3)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	to := func(path string, attempts int) func(*Spec) error {
		return func(s *Spec) error {
			s.DeadLetter, s.MaxAttempts = path, attempts
			return nil
		}
	}
	for range 10 {
		if err := nodes[0].Create(ctx, Spec{Path: "/dead"}); err != nil {
			t.Fatal(err)
		}
		set := make(chan error)
		go func() { set <- nodes[0].Set(ctx, "/q", to("/dead", 1)) }()
		deleted := nodes[1].Delete(ctx, "/dead")
		err := <-set
		if (err == nil) == (deleted == nil) {
			t.Fatalf("Set: %v; Delete: %v; want exactly one to succeed", err, deleted)
		}
		if err == nil {
			err = errors.Join(nodes[2].Set(ctx, "/q", to("", 0)), nodes[2].Delete(ctx, "/dead"))
		} else {
			err = nil
		}
		for err == nil && nodes[0].queue("/dead") != nil {
			err = nodes[0].awaitSeq(ctx, nodes[0].seen()+1)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// A node commits at most one change for each poll of the bucket, so these outlast commitTimeout together.
func TestClusterCommitsEachOfManyConcurrentChanges(t *testing.T) {
	t.Parallel()
	const changes = int(commitTimeout/pollInterval) + 10
	nodes, _ := startQueue(t, 3)
	errs := make([]error, changes)
	var wg sync.WaitGroup
	for i := range changes {
		wg.Go(func() {
			errs[i] = nodes[0].Set(t.Context(), "/q", func(s *Spec) error {
				if name := fmt.Sprint(i); !slices.Contains(s.Publish, name) {
					s.Publish = append(s.Publish, name)
				}
				return nil
			})
		})
	}
	wg.Wait()
	if failed := slices.DeleteFunc(errs, func(err error) bool { return err == nil }); len(failed) > 0 {
		t.Errorf("%d changes failed, the first with: %v", len(failed), failed[0])
	}
	if got := len(nodes[0].queue("/q").Spec.Publish); got != changes {
		t.Errorf("the queue has %d of %d changes", got, changes)
	}
}

// lostReply lets the next change of a queue take effect, calls meanwhile, and then loses the reply.
type lostReply struct {
	jetstream.JetStream
	meanwhile chan func()
}

func (l lostReply) Publish(
	ctx context.Context, subject string, data []byte, opts ...jetstream.PublishOpt,
) (*jetstream.PubAck, error) {
	ack, err := l.JetStream.Publish(ctx, subject, data, opts...)
	if err != nil || !strings.HasPrefix(subject, bucketSubject+queuePrefix) || len(l.meanwhile) == 0 {
		return ack, err
	}
	(<-l.meanwhile)()
	return nil, context.DeadlineExceeded
}

func TestClusterDeletesAQueueOnceIfTheReplyIsLost(t *testing.T) {
	t.Parallel()
	meanwhile := make(chan func(), 1)
	nodes, _ := startQueue(t, 3, func(n *Node) { n.engine.JS = lostReply{n.engine.JS, meanwhile} })
	n := nodes[0]
	for path, want := range map[string]error{"/gone": nil, "/replaced": ErrExists} {
		create := func(on *Node) {
			if err := on.Create(t.Context(), Spec{Path: path}); err != nil {
				t.Fatal(err)
			}
			launchtest.Until(t, path+" everywhere", func() bool {
				return !slices.ContainsFunc(nodes, func(n *Node) bool { return n.queue(path) == nil })
			})
		}
		create(n)
		meanwhile <- func() {
			launchtest.Until(t, path+" to be gone", func() bool {
				return !slices.ContainsFunc(nodes, func(n *Node) bool { return n.queue(path) != nil })
			})
			if want != nil {
				create(nodes[1])
			}
		}
		// On a busy machine, the time for another attempt may be over.
		if err := n.Delete(t.Context(), path); !errors.Is(err, want) && !errors.Is(err, errUnavailable) {
			t.Errorf("deleting %s returns %v, want %v", path, err, want)
		}
	}
	if q := n.queue("/replaced"); q == nil || q.Deleting {
		t.Errorf("the new queue is deleted too: %+v", q)
	}
}

// ownsNothing waits until n owns no queues.
func ownsNothing(t testing.TB, n *Node) {
	t.Helper()
	limit := time.NewTimer(time.Minute)
	defer limit.Stop()
	for changed := n.changed.Next(); len(n.Paths()) > 0; changed = n.changed.Next() {
		select {
		case <-changed:
		case <-limit.C:
			t.Errorf("%s still serves %v", n.opts.Node, n.Paths())
			return
		}
	}
}

// An owner whose disk has failed stops delivering before it waits for its clients to leave, because
// another node has taken over by then.
func TestClusterFailedDiskStopsDelivery(t *testing.T) {
	t.Parallel()
	nodes, _ := startQueue(t, 3)
	i := slices.IndexFunc(nodes, func(n *Node) bool { return len(n.Paths()) > 0 })
	if err := nodes[i].engine.Server.ShutdownJetStream(); err != nil { // as the engine does on a disk failure
		t.Fatal(err)
	}
	ownsNothing(t, nodes[i])
}

// startQueue starts count nodes that all replicate the queue /q, and a producer connected to the
// first. prepare gets each node before it runs.
func startQueue(b testing.TB, count int, prepare ...func(*Node)) ([]*Node, *weida.Requester) {
	b.Helper()
	rt, err := weida.NewRuntime(weida.Options{Offered: Guarantees()})
	if err != nil {
		b.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, count)
	var nodes []*Node
	entered := make(chan struct{})
	for i, o := range newOptions(b, count) {
		front := rt.Listener()
		o.Rights = func(_, _ []string) (_, _ func(weida.PeerIdentity) bool, _ error) { return nil, nil, nil }
		n, err := Start(*o, front)
		if err != nil {
			b.Fatal(err)
		}
		nodes = append(nodes, n)
		for _, change := range prepare {
			change(n)
		}
		go func() {
			ended <- n.Run(ctx, Door{Open: func() ([]string, error) {
				_, err := front.BindInproc(fmt.Sprint("n", i))
				if i == 0 {
					close(entered)
				}
				return nil, err
			}, Ready: func() error { return nil }, Leave: func() { ownsNothing(b, n) }})
		}()
	}
	b.Cleanup(func() {
		cancel()
		for range nodes {
			if err := <-ended; err != nil && !errors.Is(err, ErrDisk) {
				b.Error(err)
			}
		}
		if err := rt.Shutdown(); err != nil {
			b.Error(err)
		}
	})
	r := rt.Requester(weida.ClientTLS{})
	select {
	case <-entered:
	case <-time.After(time.Minute):
		b.Fatal("the nodes did not start")
	}
	if err := r.Connect(ctx, "weida+inproc://n0/q"); err != nil {
		b.Fatal(err)
	}
	for limit := time.Now().Add(time.Minute); ; { // the engines may not have found each other yet
		err := nodes[0].Create(ctx, Spec{Path: "/q", Replicas: count, MaxBytes: 1 << 28})
		if err == nil || errors.Is(err, ErrExists) {
			break
		}
		if time.Now().After(limit) {
			b.Fatal(err)
		}
	}
	for changed := nodes[0].changed.Next(); nodes[0].Status("/q").Phase != Ready; changed = nodes[0].changed.Next() {
		<-changed
	}
	return nodes, r
}
