package outage

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"time"

	"github.com/weir-agent/weir/cmd/weir-bench/internal/forward"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/proc"
	"github.com/weir-agent/weir/internal/test/launch"
)

// BacklogOptions describes a run of Backlog.
type BacklogOptions struct {
	Program string  // a weida binary built with -tags cluster
	Dir     string  // for the nodes' data
	Sizes   []int64 // numbers of waiting messages, ascending
	Payload int     // bytes of each
	Sample  int64   // messages that are consumed after each change of owner
}

// BacklogCost is what a backlog of one size costs a cluster. Memory is the highest peak of any node.
type BacklogCost struct {
	Messages       int64
	Filling, After int64         // resident bytes, before and after the change of owner
	Takeover       time.Duration // from the owner's SIGTERM until another node serves the queue
	Restart        time.Duration // until a node that got SIGKILL is ready again
}

// Backlog fills a queue on three nodes to each size in turn. It then stops the owner, kills another
// node, and consumes from the new owner.
func Backlog(ctx context.Context, o BacklogOptions, each func(BacklogCost)) error {
	nodes, err := newNodes(ctx, o.Program, o.Dir)
	if err != nil {
		return err
	}
	defer killAll(nodes)
	room := (slices.Max(o.Sizes) + 1) * int64(o.Payload+512)
	if err := startWithQueue(ctx, o.Program, nodes, "--max-bytes", fmt.Sprint(max(room, 64<<20))); err != nil {
		return err
	}
	b := backlog{BacklogOptions: o, nodes: nodes}
	for _, n := range o.Sizes {
		cost, err := b.measure(ctx, n)
		if err != nil {
			return err
		}
		each(cost)
	}
	return nil
}

type backlog struct {
	BacklogOptions
	nodes      []*node
	sent, held int64
}

func (b *backlog) measure(ctx context.Context, n int64) (cost BacklogCost, err error) {
	cost.Messages = n
	owner, err := b.owner(ctx, b.nodes)
	if err != nil {
		return cost, err
	}
	first := b.sent + 1
	b.sent, b.held = b.sent+max(0, n-b.held), max(n, b.held)
	stored := func() error { _, err := b.owner(ctx, b.nodes); return err }
	if err := forward.Push(ctx, owner.url, first, b.sent, b.Payload, stored); err != nil {
		return cost, err
	}
	if cost.Filling, err = b.peak(); err != nil {
		return cost, err
	}
	if cost.Takeover, err = b.takeOver(ctx, owner); err != nil {
		return cost, err
	}
	if cost.Restart, err = b.restart(ctx, owner); err != nil {
		return cost, err
	}
	if owner, err = b.owner(ctx, b.nodes); err != nil {
		return cost, err
	}
	b.held -= min(n, b.Sample)
	if _, err := forward.Consume(ctx, owner.url, min(n, b.Sample), stored); err != nil {
		return cost, err
	}
	cost.After, err = b.peak()
	return cost, err
}

// takeOver stops the owner, and starts it again once another node serves the queue.
func (b *backlog) takeOver(ctx context.Context, owner *node) (time.Duration, error) {
	began := time.Now()
	if err := owner.process.Stop(); err != nil {
		return 0, err
	}
	_, err := b.owner(ctx, slices.DeleteFunc(slices.Clone(b.nodes), func(n *node) bool { return n == owner }))
	took := time.Since(began)
	return took, errors.Join(err, owner.start(ctx, b.Program), waitCaughtUp(ctx, b.Program, b.nodes))
}

// restart kills a node, and waits until it is up to date again.
func (b *backlog) restart(ctx context.Context, n *node) (time.Duration, error) {
	if err := n.process.Kill(); err != nil {
		return 0, err
	}
	began := time.Now()
	if err := n.start(ctx, b.Program); err != nil {
		return 0, err
	}
	err := n.awaitReady(ctx, b.Program)
	return time.Since(began), err
}

// owner waits until one of nodes serves the queue with b.held messages.
func (b *backlog) owner(ctx context.Context, nodes []*node) (owner *node, err error) {
	err = nodes[0].process.Await(fmt.Sprint(b.held, " messages"), launch.Poll, launch.Timeout, func() bool {
		var st struct {
			Queues [1]struct {
				State    string
				Messages int64
			}
		}
		out, err := exec.CommandContext(ctx, b.Program, "queue", "list", "--json", "--admin", nodes[0].admin).Output()
		if err != nil || json.Unmarshal(out, &st) != nil || st.Queues[0].Messages != b.held {
			return false
		}
		for _, n := range nodes {
			if st.Queues[0].State == "ready on "+n.name {
				owner = n
			}
		}
		return owner != nil
	})
	return owner, err
}

func (b *backlog) peak() (peak int64, err error) {
	for _, n := range b.nodes {
		u, err := proc.UsageOf(n.process.PID())
		if err != nil {
			return 0, err
		}
		peak = max(peak, u.PeakRSS)
	}
	return peak, nil
}
