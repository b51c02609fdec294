//go:build cluster

package cluster

import (
	"context"
	"fmt"

	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/broker"
)

const (
	// reservedPath is the prefix of the paths that nodes use internally.
	reservedPath = "/_weida/"
	askPath      = reservedPath + "ask"
	// maxQueryBytes and maxReplyBytes limit queries between nodes.
	maxQueryBytes = 64 << 10
	maxReplyBytes = 64 << 20
)

// serveQueries replies to queries from other nodes until ctx is canceled.
func (n *Node) serveQueries(ctx context.Context) {
	replier, err := n.inner.Replier(askPath)
	if err != nil {
		n.opts.Log.Error("cannot serve queries from other nodes", "error", err)
		return
	}
	defer func() { _ = replier.Close() }() // it always returns nil
	for {
		r, err := replier.Accept(ctx)
		if err != nil {
			return
		}
		n.work.Go(func() {
			defer func() { _ = r.Close() }() // it always returns nil
			query, err := r.Body().Collect(maxQueryBytes)
			if err != nil {
				return
			}
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			defer context.AfterFunc(r.Context(), cancel)()
			answer, err := n.opts.Answer(ctx, string(query))
			if err != nil {
				_ = r.Refuse(weida.CodeRejected, err.Error()) // the peer notices a missing reply
				return
			}
			_ = r.Respond(ctx, weida.Meta{}, answer) // likewise
		})
	}
}

// Ask sends a query to the named node and returns the result of that node's Options.Answer.
func (n *Node) Ask(ctx context.Context, name, query string) ([]byte, error) {
	m, exists := n.member(name)
	if !exists {
		return nil, fmt.Errorf("there is no node %s", name)
	}
	requester := n.runtime.Requester(n.clientTLS())
	defer func() { _ = requester.Close() }() // it always returns nil
	dial, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	if err := requester.Connect(dial, n.address(m, askPath)); err != nil {
		return nil, err
	}
	reply, err := requester.Request(ctx, weida.Meta{}, []byte(query))
	if err != nil {
		return nil, err
	}
	return reply.Collect(maxReplyBytes)
}

// Paths returns the paths of the queues that this node owns. Together with the methods below, it
// lets a Node be inspected like a broker.Broker.
func (n *Node) Paths() []string {
	var paths []string
	for _, q := range n.Queues() {
		if n.broker(q.Spec.Path) != nil {
			paths = append(paths, q.Spec.Path)
		}
	}
	return paths
}

func (n *Node) broker(path string) *broker.Broker {
	q := n.queue(path)
	if q == nil {
		return nil
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if o := n.owned[q.Stream]; o != nil {
		return o.broker
	}
	return nil
}

// Stats calls broker.Broker.Stats for a queue that this node owns.
func (n *Node) Stats(path string) (broker.QueueStats, bool) {
	b := n.broker(path)
	if b == nil {
		return broker.QueueStats{}, false
	}
	return b.Stats(path)
}

// Peek calls broker.Broker.Peek for a queue that this node owns.
func (n *Node) Peek(path string, after broker.Seq, limit int) ([]broker.Peeked, bool) {
	b := n.broker(path)
	if b == nil {
		return nil, false
	}
	return b.Peek(path, after, limit)
}

// Newest calls broker.Broker.Newest for a queue that this node owns.
func (n *Node) Newest(path string, limit int) ([]broker.Peeked, bool) {
	b := n.broker(path)
	if b == nil {
		return nil, false
	}
	return b.Newest(path, limit)
}

// Arrived calls broker.Broker.Arrived for a queue that this node owns.
func (n *Node) Arrived(ctx context.Context, path string, after broker.Seq) bool {
	b := n.broker(path)
	return b != nil && b.Arrived(ctx, path, after)
}

// Move calls broker.Broker.Move for a queue that this node owns. Any node may own the other one.
func (n *Node) Move(ctx context.Context, from, to string, limit int) (int, error) {
	b := n.broker(from)
	if b == nil {
		return 0, fmt.Errorf("queue %s: %w on this node", from, ErrNotFound)
	}
	if n.queue(to) == nil {
		return 0, fmt.Errorf("queue %s: %w", to, ErrNotFound)
	}
	return b.Move(ctx, from, to, limit)
}

// AcknowledgeLoss calls broker.Broker.AcknowledgeLoss for a queue that this node owns.
func (n *Node) AcknowledgeLoss(path string) (uint64, error) {
	b := n.broker(path)
	if b == nil {
		return 0, fmt.Errorf("queue %s: %w on this node", path, ErrNotFound)
	}
	return b.AcknowledgeLoss(path)
}

// Purge calls broker.Broker.Purge for a queue that this node owns.
func (n *Node) Purge(ctx context.Context, path string) (int, error) {
	b := n.broker(path)
	if b == nil {
		return 0, fmt.Errorf("queue %s: %w on this node", path, ErrNotFound)
	}
	return b.Purge(ctx, path)
}
