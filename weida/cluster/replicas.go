//go:build cluster

package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/weir-agent/weir/weida/cluster/internal/engine"
	"github.com/weir-agent/weir/weida/replication"
)

// maxLag is how long a replica may take to reach its leader's position, and still count as current.
const maxLag = time.Second

// Replication asks all nodes about their replicas. It works without a quorum, and takes a few seconds if a node
// hangs. The result is for weida's own commands, and its fields may change.
func (n *Node) Replication(ctx context.Context) replication.State {
	first := n.engine.Survey(ctx)
	state := n.stateOf(first, first)
	for end := time.Now().Add(maxLag); lags(state) && time.Now().Before(end); {
		select {
		case <-time.After(pollInterval):
		case <-ctx.Done():
			return state
		}
		state = n.stateOf(n.engine.Survey(ctx), first)
	}
	return state
}

func lags(state replication.State) bool {
	for _, g := range state.Groups {
		if g.Lags() {
			return true
		}
	}
	return false
}

func (n *Node) stateOf(s, first replication.Survey) replication.State {
	state := replication.State{Queues: map[string]replication.Group{}, Quorum: s.Quorum, Incomplete: s.Incomplete}
	var placed []Queue
	mostReplicas := defaultReplicas
	for _, r := range n.Resources() {
		q := r.Queue
		g := s.Group(q.Stream, q.Spec.Replicas, first)
		hasLog := g.Found() || r.Status.Owner != ""
		if q.Deleting || !hasLog {
			continue
		}
		state.Queues[q.Spec.Path] = g
		mostReplicas = max(mostReplicas, q.Spec.Replicas)
		if g.Found() {
			placed = append(placed, q)
		}
	}
	state.Settings = s.Group("KV_"+bucketName, mostReplicas, first)
	state.Nodes = n.nodesOf(s, placed)
	return state
}

// Behind returns the number of this node's replicas that are not up to date, for example after a
// restart or on a new disk. Until it is zero, losing another machine may leave too few copies.
func (n *Node) Behind(ctx context.Context) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, engine.CallTimeout)
	defer cancel()
	return n.engine.Behind(ctx)
}

// Joined returns nil if this node votes in each log that needs it. Behind cannot tell: it knows
// only the replicas that the node has, and a new node gets them some seconds after it starts.
func (n *Node) Joined(ctx context.Context) error {
	if err := n.joined(ctx, "KV_"+bucketName, 0); err != nil {
		return fmt.Errorf("the cluster's settings: %w", err)
	}
	for _, q := range n.Queues() {
		if q.Deleting {
			continue
		}
		if err := n.joined(ctx, q.Stream, q.Spec.Replicas); err != nil {
			return fmt.Errorf("queue %s: %w", q.Spec.Path, err)
		}
	}
	return nil
}

// joined checks one stream, whose configuration may not have the wanted replicas yet.
func (n *Node) joined(ctx context.Context, stream string, wanted int) error {
	info, err := n.streamInfo(ctx, stream, engine.CallTimeout)
	if errors.Is(err, jetstream.ErrStreamNotFound) { // a pending queue
		return nil
	} else if err != nil {
		return err
	}
	if change := info.Cluster.Desired; change != nil && slices.ContainsFunc(change.Replicas,
		func(p *jetstream.DesiredPeerInfo) bool { return p.Name == n.opts.Node }) {
		return errors.New("its replicas are still moving")
	}
	wanted = max(wanted, info.Config.Replicas)
	if nodes := holders(info.Cluster); len(nodes) < wanted && !slices.Contains(nodes, n.opts.Node) {
		return fmt.Errorf("it has %d of %d replicas, and none on this node yet", len(nodes), wanted)
	}
	return nil
}

// awaitRemoval waits until no stream with a leader counts a removed node, so that Joined sees what
// is missing. Streams learn of a removal after the engine has confirmed it.
func (n *Node) awaitRemoval(ctx context.Context, name string) {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	for ctx.Err() == nil {
		s := n.engine.Survey(ctx)
		counted := slices.ContainsFunc(n.streams(), func(stream string) bool {
			g := s.Group(stream, 0, s)
			return g.Leader != "" && g.On(name)
		})
		if !counted {
			return
		}
		time.Sleep(pollInterval)
	}
}

// streams returns the streams of all queues, and that of the bucket.
func (n *Node) streams() []string {
	var streams []string
	for _, q := range n.Queues() {
		streams = append(streams, q.Stream)
	}
	return append(streams, "KV_"+bucketName)
}

// streamInfo asks a stream's leader about it. On success, the result has a Cluster.
func (n *Node) streamInfo(ctx context.Context, stream string, timeout time.Duration) (*jetstream.StreamInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	s, err := n.engine.JS.Stream(ctx, stream)
	if err != nil && !errors.Is(err, context.DeadlineExceeded) {
		return nil, err
	}
	if err != nil || s.CachedInfo().Cluster == nil || s.CachedInfo().Cluster.Leader == "" {
		return nil, errors.New("its replicas have no leader (are more than half of them up and connected?)")
	}
	return s.CachedInfo(), nil
}

// group returns the state of a stream's Raft group, which is empty if it has no leader.
func (n *Node) group(ctx context.Context, stream string) *jetstream.ClusterInfo {
	info, err := n.streamInfo(ctx, stream, retryDelay)
	if err != nil {
		return &jetstream.ClusterInfo{}
	}
	return info.Cluster
}

// holders returns the names of the nodes in a group.
func holders(group *jetstream.ClusterInfo) []string {
	names := []string{group.Leader}
	for _, peer := range group.Replicas {
		names = append(names, peer.Name)
	}
	return names
}
