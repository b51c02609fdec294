//go:build cluster

package brokerd

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/weir-agent/weir/cmd/internal/httpadmin"
	"github.com/weir-agent/weir/weida/cluster"
	"github.com/weir-agent/weir/weida/replication"
)

// readyz succeeds if this node has caught up. With ?joined, all replicas in the cluster must be current, and with
// ?joined=degraded a majority of each queue's. That is only on request, because one queue's problem must not take
// all nodes out of a load balancer.
func (n *node) readyz(w http.ResponseWriter, r *http.Request) {
	var err error
	if query := r.URL.Query(); query.Has("joined") {
		err = n.checkJoined(r.Context(), query.Get("joined") == "degraded")
	}
	if err == nil {
		err = n.checkCaughtUp(r.Context())
	}
	if err != nil {
		httpadmin.Text(w, http.StatusServiceUnavailable, err.Error()+"\n")
		return
	}
	n.admin.readyz(w, r)
}

func (n *node) checkJoined(ctx context.Context, degraded bool) error {
	knowsQueues := n.admin.ready.Load()
	if err := n.node.Replication(ctx).CheckCurrent(degraded); err != nil {
		return fmt.Errorf("%w (`weida node list` shows the state of each node)", err)
	}
	if !knowsQueues {
		return errors.New("starting or stopping")
	}
	if err := n.node.Joined(ctx); err != nil {
		return fmt.Errorf("this node has not joined yet: %w", err)
	}
	for _, q := range n.queues(ctx).Queues { // the replicas are current a moment before an owner has loaded the queue
		if hasLog := q.Replicas > 0; hasLog && q.Unknown {
			return fmt.Errorf("no node serves queue %s yet: %s", q.Path, q.State)
		}
	}
	return nil
}

func (n *node) checkCaughtUp(ctx context.Context) error {
	behind, err := n.node.Behind(ctx)
	if err != nil {
		return fmt.Errorf("cannot determine this node's state: %w", err)
	}
	if behind > 0 {
		return fmt.Errorf("this node has no quorum, or has not caught up yet: %d logs are behind", behind)
	}
	return nil
}

// members returns the nodes with their states.
func (n *node) members(ctx context.Context) []cluster.Member {
	state := n.node.Replication(ctx)
	members := n.node.Members()
	if len(members) == 0 { // the node started without a quorum, and cannot read the list
		members = []cluster.Member{{Name: n.config.Cluster.Node, Peer: n.config.Cluster.Listen}}
	}
	for i := range members {
		members[i].State = state.Describe(members[i].Name)
	}
	return members
}

// connectors returns the connectors. The stored status is out of date if its writer is down or has no quorum.
func (n *node) connectors(state replication.State) []cluster.ConnectorResource {
	all := n.node.Connectors()
	for i, c := range all {
		g, exists := state.Queues[c.Connector.Spec.Queue]
		if exists && (!g.HasQuorum() || g.Leader == "") {
			all[i].Status.Phase = cluster.Degraded
			all[i].Status.Reason = "queue " + c.Connector.Spec.Queue + ": " + g.Problem()
		}
	}
	return all
}

// clusterWarnings returns the problems that do not belong to one queue.
func clusterWarnings(state replication.State) []string {
	var all []string
	if err := state.CheckQuorum(); err != nil {
		all = append(all, err.Error())
	}
	for _, name := range slices.Sorted(maps.Keys(state.Nodes)) {
		switch node := state.Nodes[name]; {
		case !node.Reachable:
			all = append(all, "node "+name+" is unreachable")
		case node.Reserved > node.MaxStore:
			all = append(all, fmt.Sprintf("the queues on node %s may need %d MiB, but its cluster.max_store is %d MiB: "+
				"raise it, or lower a queue's max_bytes", name, node.Reserved>>20, node.MaxStore>>20))
		}
	}
	return all
}

// explain returns the lack of a quorum if that is why a queue cannot be reached, and otherwise cause.
func (n *node) explain(ctx context.Context, path string, cause error) error {
	state := n.node.Replication(ctx)
	if g, exists := state.Queues[path]; exists && !g.HasQuorum() {
		return fmt.Errorf("queue %s has %s: start or reconnect the nodes that are down", path, g.Problem())
	}
	if err := state.CheckQuorum(); err != nil {
		return err
	}
	return cause
}

const (
	// leaveTimeout is how long drain and remove wait for an election, or for replicas to catch up.
	leaveTimeout = 25 * time.Second
	leavePoll    = 250 * time.Millisecond
)

// checkLeave returns an error unless every queue keeps a majority without the given nodes.
func (n *node) checkLeave(ctx context.Context, leaving ...string) error {
	for end := time.Now().Add(leaveTimeout); ; time.Sleep(leavePoll) {
		temporary, err := n.node.Replication(ctx).CheckLeave(leaving...)
		if err == nil {
			return nil
		}
		if !temporary || time.Now().After(end) || ctx.Err() != nil {
			return fmt.Errorf("without %s, %w", strings.Join(leaving, " and "), err)
		}
	}
}

// drain drains the node ?name. Nodes that are drained already count as stopped, since they are about to be.
func (n *node) drain(r *http.Request) error {
	name := r.FormValue("name")
	if r.FormValue("force") != "true" {
		leaving := []string{name}
		for _, m := range n.node.Members() {
			if m.Draining && m.Name != name {
				leaving = append(leaving, m.Name)
			}
		}
		if err := n.checkLeave(r.Context(), leaving...); err != nil {
			return fmt.Errorf("drain %s: %w: bring the other nodes back into service first, or pass --force to "+
				"accept an outage", name, err)
		}
	}
	return n.node.Drain(r.Context(), name)
}

// remove removes the node ?name.
func (n *node) remove(r *http.Request) error {
	name := r.FormValue("name")
	if r.FormValue("force") != "true" {
		if err := n.checkLeave(r.Context(), name); err != nil {
			return fmt.Errorf("remove %s: %w: start the nodes that are down, or pass --force to accept that "+
				"confirmed messages may be lost", name, err)
		}
	}
	return n.node.Remove(r.Context(), name)
}
