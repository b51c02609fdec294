//go:build cluster

package cluster

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/broker"
	"github.com/weir-agent/weir/weida/wire"
)

// ownerStats returns the statistics of the queue /q, which are zero while it has no owner.
func ownerStats(nodes []*Node) broker.QueueStats {
	for _, n := range nodes {
		if s, owns := n.Stats("/q"); owns {
			return s
		}
	}
	return broker.QueueStats{}
}

// sendLong sends a message that is longer than a proxy buffers, and calls meanwhile when the owner has begun to
// read it. It checks that the queue has the whole message if it was confirmed, and none of it otherwise.
func sendLong(t *testing.T, meanwhile func(context.Context, *proxy)) (outcome error) {
	t.Helper()
	nodes, producer := startQueue(t, 3)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	launchtest.Until(t, "the queue to accept a message", func() bool {
		confirm, err := producer.Request(ctx, weida.Meta{}, nil)
		return err == nil && confirm.Close() == nil
	})
	launchtest.Until(t, "the end of its admission", func() bool { return ownerStats(nodes).Admitting == 0 })

	const size = headBytes + 100
	out, reply, err := producer.Open(ctx, weida.Meta{})
	if err != nil {
		t.Fatal(err)
	}
	defer out.Cancel()
	defer reply.Close()
	if _, err := out.Write(make([]byte, size)); err != nil {
		t.Fatal(err)
	}
	launchtest.Until(t, "the owner to read the message", func() bool { return ownerStats(nodes).Admitting == 1 })
	meanwhile(ctx, nodes[0].proxies["/q"])
	_, _ = out.Finish() // if it fails, the reply has the reason
	_, outcome = reply.Recv()

	want := uint64(size)
	if outcome != nil {
		want = 0
	}
	if got := ownerStats(nodes).AdmittedBytes; got != want {
		t.Errorf("the outcome is %v, and the queue has %d bytes; want %d", outcome, got, want)
	}
	return outcome
}

func routeOf(ctx context.Context, t *testing.T, e *proxy) *route {
	t.Helper()
	r, err := e.owner(ctx)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// A change restarts a queue on its owner, and each node learns of the new term a little later. By then it may be
// forwarding messages to the restarted queue.
func TestClusterKeepsForwardingWhenItLearnsOfARestart(t *testing.T) {
	t.Parallel()
	err := sendLong(t, func(ctx context.Context, e *proxy) {
		status := e.node.Status("/q")
		status.Term++
		if err := e.node.putStatus(ctx, queueID("/q"), status); err != nil {
			t.Fatal(err)
		}
		launchtest.Until(t, "the new term", func() bool { return routeOf(ctx, t, e).term == status.Term })
	})
	if err != nil {
		t.Error(err)
	}
}

func TestClusterRefusesALongMessageWhoseOwnerIsLost(t *testing.T) {
	t.Parallel()
	err := sendLong(t, func(ctx context.Context, e *proxy) {
		lost := routeOf(ctx, t, e)
		lost.cancel()
		launchtest.Until(t, "the link to close", func() bool { return lost.peer.PeerCount() == 0 })
	})
	if !errors.Is(err, weida.ErrRejected) {
		t.Errorf("got %v, want a refusal", err)
	}
}

// If an owner never reports on a one-way message, the proxy must not wait for ever.
func TestClusterEndsTheReportsOfAnEarlierTerm(t *testing.T) {
	t.Parallel()
	nodes, _ := startQueue(t, 3)
	n := nodes[0]
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	// The status names this node as the owner, but no queue has the path.
	e := &proxy{node: n, path: "/restarting", forwarding: make(chan struct{}, 1), publish: orAllowAll(nil), wanted: true}
	beginTerm := func(term uint64) {
		check(n.putStatus(ctx, queueID(e.path), Status{Phase: Ready, Owner: n.opts.Node, Term: term}))
		launchtest.Until(t, "the status", func() bool {
			_, registered := n.member(n.opts.Node)
			return registered && n.Status(e.path).Term == term
		})
		e.updateRoute(ctx)
	}
	owner, err := n.inner.Replier(e.path) // it grants leases, but takes no one-way messages
	check(err)
	go owner.Serve(ctx, func(ctx context.Context, in *weida.IncomingRequest) error {
		reply, err := in.Reply(ctx, weida.Meta{})
		if err != nil {
			return err
		}
		_, err = reply.Write([]byte{1})
		<-ctx.Done()
		return err
	})
	beginTerm(1)
	front, err := n.inner.Puller("/front")
	check(err)
	producer := n.runtime.Pusher(weida.ClientTLS{})
	check(producer.Connect(ctx, n.address(Member{Name: n.opts.Node}, "/front")))
	out, err := producer.Open(ctx, weida.Meta{Report: weida.ReportOrder{Levels: []weida.Level{weida.LevelAccepted}}})
	check(err)
	_, err = out.Finish()
	check(err)
	in, err := front.Recv(ctx)
	check(err)
	e.handleOneWay(ctx, in)

	beginTerm(2)
	if err := out.Cursors().Changed(ctx); !errors.Is(err, weida.ErrReportEnded) || ctx.Err() != nil {
		t.Errorf("got %v, want the end of the report before the test's deadline", err)
	}
}

func TestClusterEnforcesLengthsAndGivesReasons(t *testing.T) {
	t.Parallel()
	nodes, producer := startQueue(t, 3)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	exact := weida.Meta{ContentLen: 4, Extensions: []weida.Extension{{Key: wire.ExactLengthExtension}}}
	launchtest.Until(t, "the queue to accept a message", func() bool {
		confirm, err := producer.Request(ctx, exact, []byte("1234"))
		return err == nil && confirm.Close() == nil
	})
	wantRefusal := func(meta weida.Meta, reason wire.Reason) {
		t.Helper()
		_, err := producer.Request(ctx, meta, []byte("12"))
		if got, ok := errors.AsType[*weida.ReplyError](err); !ok || got.Code != weida.CodeRejected || got.Reason != reason {
			t.Errorf("got %#v (%v), want a refusal with the reason %d", got, err, reason)
		}
	}
	wantRefusal(exact, 0)
	wantRefusal(weida.Meta{Extensions: []weida.Extension{{Key: broker.RecordIDExtension}}}, wire.ReasonMalformed)

	n := nodes[0]
	n.mu.Lock()
	n.proxies["/q"].publish = denyAll
	n.mu.Unlock()
	wantRefusal(weida.Meta{}, wire.ReasonNotAuthorized)
}
