//go:build cluster

package cluster

import (
	"fmt"
	"maps"
	"slices"

	"github.com/weir-agent/weir/weida/cluster/internal/compaction"
	"github.com/weir-agent/weir/weida/replication"
)

// nodesOf returns the state of each node, with the space that the given queues reserve on it. A queue whose log
// was not found may be on any node, so it counts on all.
func (n *Node) nodesOf(s replication.Survey, queues []Queue) map[string]replication.Node {
	nodes := map[string]replication.Node{}
	for _, m := range n.Members() {
		nodes[m.Name] = replication.Node{Drained: m.Draining, MaxStore: m.MaxStore, Reserved: bucketBytes}
	}
	for name, report := range s.Nodes {
		nodes[name] = replication.Node{
			Reachable: true, Drained: nodes[name].Drained, MaxStore: report.MaxStore, Reserved: bucketBytes,
		}
	}
	for _, q := range queues {
		g := s.Group(q.Stream, 0, s)
		for name, node := range nodes {
			if g.On(name) || !g.Found() {
				// A log is longer than its limit for a while after max_bytes was lowered.
				node.Reserved += max(compaction.Limit(q.Spec.MaxBytes), g.Bytes)
				nodes[name] = node
			}
		}
	}
	return nodes
}

// checkSpace returns the nodes that have no space for q in addition to the other queues. It fails with ErrSpec if
// q cannot do without those nodes.
func (n *Node) checkSpace(s replication.Survey, q Queue, others []Queue) (full []string, err error) {
	others = slices.DeleteFunc(others, func(other Queue) bool { return other.Stream == q.Stream })
	nodes := n.nodesOf(s, others)
	need := compaction.Limit(q.Spec.MaxBytes)
	for _, name := range slices.Sorted(maps.Keys(nodes)) {
		if node := nodes[name]; node.MaxStore > 0 && node.Reserved+need > node.MaxStore {
			full = append(full, name)
		}
	}
	g := s.Group(q.Stream, 0, s)
	tooFew := len(nodes)-len(full) < q.Spec.Replicas
	// The engine chooses the nodes for additional replicas, without regard to reservations.
	addsReplicas := g.Found() && q.Spec.Replicas > g.Wanted
	for _, name := range full {
		if tooFew || addsReplicas || g.On(name) {
			free := max(0, nodes[name].MaxStore-nodes[name].Reserved)
			return full, fmt.Errorf("queue %s: %w: each replica reserves %d MiB (4 times max_bytes, plus 64 MiB), "+
				"but node %s has %d MiB left: choose a lower max_bytes, or raise cluster.max_store",
				q.Spec.Path, ErrSpec, need>>20, name, free>>20)
		}
	}
	return full, nil
}

// checkCapacity fails with ErrSpec if the cluster cannot store a new or enlarged queue.
func (n *Node) checkCapacity(s replication.Survey, q Queue) error {
	if q.Spec.Replicas > len(n.opts.Peers) {
		return fmt.Errorf("queue %s: %w: replicas is %d, but cluster.peers lists %d nodes: add nodes first",
			q.Spec.Path, ErrSpec, q.Spec.Replicas, len(n.opts.Peers))
	}
	// A queue whose log could not be created reserves nothing: createLog checks it again.
	others := slices.DeleteFunc(n.Queues(), func(other Queue) bool {
		status := n.Status(other.Spec.Path)
		return status.Phase == Pending && status.Reason != ""
	})
	_, err := n.checkSpace(s, q, others)
	return err
}
