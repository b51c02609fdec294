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
)

// sendLong sends a message that is longer than a proxy buffers, and calls meanwhile when the owner has begun to
// read it. It checks that the queue has the whole message if it was confirmed, and none of it otherwise.
func sendLong(t *testing.T, meanwhile func(context.Context, *proxy)) (outcome error) {
	t.Helper()
	nodes, producer := startQueue(t, 3)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	stats := func() broker.QueueStats {
		for _, n := range nodes {
			if s, owns := n.Stats("/q"); owns {
				return s
			}
		}
		return broker.QueueStats{}
	}
	launchtest.Until(t, "the queue to accept a message", func() bool {
		confirm, err := producer.Request(ctx, weida.Meta{}, nil)
		return err == nil && confirm.Close() == nil
	})
	launchtest.Until(t, "the end of its admission", func() bool { return stats().Admitting == 0 })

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
	launchtest.Until(t, "the owner to read the message", func() bool { return stats().Admitting == 1 })
	meanwhile(ctx, nodes[0].proxies["/q"])
	_, _ = out.Finish() // if it fails, the reply has the reason
	_, outcome = reply.Recv()

	want := uint64(size)
	if outcome != nil {
		want = 0
	}
	if got := stats().AdmittedBytes; got != want {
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
