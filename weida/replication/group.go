// Package replication works out the state of a weida cluster from what its nodes report. It does no I/O.
// The lists, the status page, the metrics, --wait and the checks before a node leaves all use its result.
//
// This package is not promised to other programs: see docs/reference/compatibility.md.
//
//	a replica is   if
//	reachable      it is a voter of its Raft group, and its node has answered the survey
//	current        it also follows the leader, and has all that the leader had in the first survey
//
// Under load, a healthy follower always trails its leader a little. It is therefore compared with an
// earlier position of the leader, and no threshold is needed.
package replication

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
)

// Survey has the reports of the nodes that answered.
type Survey struct {
	Nodes map[string]Report // by name
	// Quorum is the number of nodes that the cluster needs to create queues and change its members.
	Quorum int
	// Incomplete means that a node is connected, but did not answer in time.
	Incomplete bool
}

// Report is what a node says about itself.
type Report struct {
	MaxStore int64              // in bytes
	Replicas map[string]Replica // by stream
}

// Replica is one node's view of a stream.
type Replica struct {
	Leader          string   // a node's name, or empty
	Voters, Joining []string // peer ids
	Last            uint64   // sequence of the newest message
	Bytes           int64
}

// PeerID returns the id under which NATS stores a node in its Raft groups. NATS keeps names only in memory,
// so after a restart it knows a node that is down by this id alone.
func PeerID(name string) string {
	const base62 = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
	digest := sha256.Sum256([]byte(name))
	var id []byte
	for _, b := range digest[:8] {
		id = append(id, base62[int(b)%len(base62)])
	}
	return string(id)
}

// Group is the state of a stream's replicas.
type Group struct {
	Wanted             int
	Leader             string   // empty if no node claims to lead
	Reachable, Current []string // names, sorted
	Bytes              int64    // of the log
	voters, joining    []string // peer ids
}

// Group returns the state of a stream that should have at least wanted replicas. first is s or an earlier survey.
func (s Survey) Group(stream string, wanted int, first Survey) Group {
	source := s.bestInformed(stream)
	view := s.Nodes[source].Replicas[stream]
	g := Group{Wanted: max(wanted, len(view.Voters)), Bytes: view.Bytes, voters: view.Voters, joining: view.Joining}
	if view.Leader == source {
		g.Leader = source
	}
	goal := view.Last
	if earlier := first.Nodes[source].Replicas[stream]; earlier.Leader == source {
		goal = earlier.Last
	}
	for _, name := range slices.Sorted(maps.Keys(s.Nodes)) {
		if !slices.Contains(g.voters, PeerID(name)) {
			continue
		}
		g.Reachable = append(g.Reachable, name)
		replica := s.Nodes[name].Replicas[stream]
		follows := g.Leader != "" && replica.Leader == g.Leader
		if follows && replica.Last >= goal {
			g.Current = append(g.Current, name)
		}
	}
	return g
}

// bestInformed returns the leader with the most followers, or else the node with the longest log.
func (s Survey) bestInformed(stream string) string {
	followers := map[string]int{}
	for _, node := range s.Nodes {
		leader := node.Replicas[stream].Leader
		if leader != "" && s.Nodes[leader].Replicas[stream].Leader == leader {
			followers[leader]++
		}
	}
	best := ""
	for _, name := range slices.Sorted(maps.Keys(s.Nodes)) {
		replica, has := s.Nodes[name].Replicas[stream]
		if !has {
			continue
		}
		longer := replica.Last > s.Nodes[best].Replicas[stream].Last
		moreFollowers := followers[name] > followers[best]
		winsTie := followers[name] == followers[best] && longer
		if best == "" || moreFollowers || winsTie {
			best = name
		}
	}
	return best
}

// Found reports whether any node that answered has the stream.
func (g Group) Found() bool { return len(g.voters) > 0 }

// On reports whether a node has a replica, or is getting one.
func (g Group) On(name string) bool {
	id := PeerID(name)
	return slices.Contains(g.voters, id) || slices.Contains(g.joining, id)
}

func (g Group) majority() int { return len(g.voters)/2 + 1 }

// HasQuorum reports whether enough replicas are reachable to elect a leader.
func (g Group) HasQuorum() bool { return len(g.Reachable) >= g.majority() }

// Lags reports whether a later survey may find more current replicas.
func (g Group) Lags() bool { return g.Leader != "" && len(g.Current) < len(g.Reachable) }

// Problem says what is wrong. It is empty if all replicas are current.
func (g Group) Problem() string {
	switch {
	case !g.HasQuorum():
		return fmt.Sprintf("no quorum: %d of %d replicas are reachable", len(g.Reachable), g.Wanted)
	case g.Leader == "":
		return "its replicas are electing a leader"
	case len(g.Current) < g.Wanted:
		return fmt.Sprintf("%d of %d replicas are current", len(g.Current), g.Wanted)
	}
	return ""
}

// survives reports whether the leaving nodes either have no replica, or leave a majority among the given ones.
func (g Group) survives(among, leaving []string) bool {
	unaffected := g.Found() && !slices.ContainsFunc(leaving, g.On)
	return unaffected || countExcept(among, leaving) >= g.majority()
}

func countExcept(names, except []string) int {
	count := 0
	for _, name := range names {
		if !slices.Contains(except, name) {
			count++
		}
	}
	return count
}
