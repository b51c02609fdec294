package replication

import (
	"errors"
	"fmt"
	"maps"
	"slices"
)

// ErrNotMember means that the engine does not know a node.
var ErrNotMember = errors.New("it is not a member of the cluster")

// State is the state of a cluster, as one node sees it.
type State struct {
	Settings   Group            // the log that has the definitions and owners of the queues
	Queues     map[string]Group // by path; a queue whose log is not created yet is absent
	Nodes      map[string]Node  // by name
	Quorum     int              // as in Survey
	Incomplete bool             // as in Survey
}

// Node is the state of a node.
type Node struct {
	Reachable, Drained bool
	// MaxStore is the node's space for logs in bytes, or 0 if unknown. Reserved is what its queues may need.
	MaxStore, Reserved int64
}

// Groups yields each group, with a description for messages.
func (s State) Groups(yield func(string, Group) bool) {
	for _, path := range slices.Sorted(maps.Keys(s.Queues)) {
		if !yield("queue "+path, s.Queues[path]) {
			return
		}
	}
	yield("the cluster's settings", s.Settings)
}

func (s State) reachable() []string {
	var names []string
	for name, node := range s.Nodes {
		if node.Reachable {
			names = append(names, name)
		}
	}
	return names
}

// CheckQuorum returns an error if too few nodes are reachable to manage the cluster or to change a queue's owner.
func (s State) CheckQuorum() error {
	if len(s.reachable()) < s.Quorum || !s.Settings.HasQuorum() {
		return errors.New("the cluster has no quorum: start or reconnect the nodes that are down")
	}
	return nil
}

// CheckCurrent returns an error unless all replicas are current. With degraded, a majority of each group is enough.
func (s State) CheckCurrent(degraded bool) error {
	if err := s.CheckQuorum(); err != nil {
		return err
	}
	for name, g := range s.Groups {
		tolerated := degraded && len(g.Current) >= g.majority()
		if problem := g.Problem(); problem != "" && !tolerated {
			return fmt.Errorf("%s: %s", name, problem)
		}
	}
	return nil
}

// CheckLeave returns an error if a group would have no majority of current replicas without the given nodes.
// temporary means that an election, a replica that catches up or a slow node's answer may change the result.
func (s State) CheckLeave(leaving ...string) (temporary bool, err error) {
	for name, g := range s.Groups {
		if g.survives(g.Current, leaving) {
			continue
		}
		err = fmt.Errorf("%s would have %d of %d replicas current, which is no majority", name,
			countExcept(g.Current, leaving), g.Wanted)
		if !g.survives(g.Reachable, leaving) {
			return s.Incomplete, err
		}
	}
	if left := countExcept(s.reachable(), leaving); left < s.Quorum {
		return s.Incomplete, fmt.Errorf("the cluster would have %d reachable nodes, and needs %d", left, s.Quorum)
	}
	return err != nil, err
}

// Describe returns a node's state in a word or two.
func (s State) Describe(name string) string {
	switch node := s.Nodes[name]; {
	case !node.Reachable:
		return "unreachable"
	case s.CheckQuorum() != nil:
		return "no quorum"
	case node.Drained:
		return "drained"
	}
	for _, g := range s.Groups {
		if g.Leader != "" && g.On(name) && !slices.Contains(g.Current, name) {
			return "catching up"
		}
	}
	return "in service"
}
