package replication

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// survey describes one log "q" with the given voters. Each node is written as its name, the leader that it
// follows or -, and its last sequence, such as "ba7".
func survey(voters string, nodes ...string) Survey {
	s := Survey{Nodes: map[string]Report{}, Quorum: 2}
	for _, n := range nodes {
		r := Replica{Leader: strings.Trim(n[1:2], "-"), Last: uint64(n[2] - '0')}
		for _, name := range voters {
			r.Voters = append(r.Voters, PeerID(string(name)))
		}
		s.Nodes[n[:1]] = Report{Replicas: map[string]Replica{"q": r}}
	}
	return s
}

func TestCurrentReplicas(t *testing.T) {
	for name, c := range map[string]struct {
		survey           Survey
		current, problem string
	}{
		"healthy":           {survey("abc", "aa7", "ba7", "ca7"), "abc", ""},
		"one down":          {survey("abc", "aa7", "ba7"), "ab", "2 of 3 replicas are current"},
		"one behind":        {survey("abc", "aa7", "ba7", "ca6"), "ab", "2 of 3 replicas are current"},
		"one removed":       {survey("ab", "aa7", "ba7"), "ab", "2 of 3 replicas are current"},
		"not a voter yet":   {survey("abc", "aa7", "ba7", "da7"), "ab", "2 of 3 replicas are current"},
		"a deposed leader":  {survey("abc", "aa7", "bb7", "cb7"), "bc", "2 of 3 replicas are current"},
		"a leader alone":    {survey("abc", "aa7"), "a", "no quorum: 1 of 3 replicas are reachable"},
		"a stale survivor":  {survey("abc", "c-3"), "", "no quorum: 1 of 3 replicas are reachable"},
		"all down":          {survey("abc"), "", "no quorum: 0 of 3 replicas are reachable"},
		"the leader's down": {survey("abc", "ba7", "ca7"), "", "its replicas are electing a leader"},
	} {
		g := c.survey.Group("q", 3, c.survey)
		if got := strings.Join(g.Current, ""); got != c.current || g.Problem() != c.problem {
			t.Errorf("%s: got %q and %q, want %q and %q", name, got, g.Problem(), c.current, c.problem)
		}
	}
}

func TestAReplicaThatKeepsUpWithABusyLeaderIsCurrent(t *testing.T) {
	first := survey("abc", "aa5", "ba4", "ca1")
	g := survey("abc", "aa9", "ba8", "ca2").Group("q", 3, first)
	if !slices.Equal(g.Current, []string{"a", "b"}) {
		t.Errorf("got %v, want a and b", g.Current)
	}
}

func TestNodesMayLeaveOnlyIfAMajorityStays(t *testing.T) {
	for _, c := range []struct {
		survey  Survey
		leaving string
		allowed bool
	}{
		{survey("abc", "aa7", "ba7", "ca7"), "a", true},
		{survey("abc", "aa7", "ba7", "ca7"), "ab", false},
		{survey("abc", "aa7", "ba7"), "c", true},
		{survey("abc", "aa7", "ba7"), "b", false},
		{survey("abc", "aa7", "ba7", "ca3"), "b", false},
		{survey("abcde", "aa7", "ba7", "ca7", "da7"), "a", true},
		{survey("abc", "c-3"), "a", false},
		{survey("abc", "c-3"), "d", true},
		{survey("abc"), "a", false},
	} {
		g := c.survey.Group("q", 3, c.survey)
		if got := g.survives(g.Current, strings.Split(c.leaving, "")); got != c.allowed {
			t.Errorf("%+v without %s: got %v", g, c.leaving, got)
		}
	}
}

func TestNodesMayNotCostTheClusterItsMajority(t *testing.T) {
	s := survey("abc", "aa7", "ba7", "ca7")
	state := State{Settings: s.Group("q", 3, s), Quorum: 3, Nodes: map[string]Node{
		"a": {Reachable: true}, "b": {Reachable: true}, "c": {Reachable: true}, "d": {},
	}}
	if _, err := state.CheckLeave("a"); !strings.Contains(fmt.Sprint(err), "2 reachable nodes") {
		t.Errorf("got %v, want a refusal", err)
	}
	if _, err := state.CheckLeave("d"); err != nil {
		t.Error(err)
	}
}

func TestASlowAnswerIsNoFinalRefusal(t *testing.T) {
	s := survey("abc", "aa7", "ba7")
	for _, incomplete := range []bool{false, true} {
		state := State{Settings: s.Group("q", 3, s), Incomplete: incomplete}
		if temporary, err := state.CheckLeave("b"); err == nil || temporary != incomplete {
			t.Errorf("incomplete is %v: got %v, %v", incomplete, temporary, err)
		}
	}
}
