//go:build cluster

package cluster

import (
	"errors"
	"testing"

	"github.com/weir-agent/weir/weida/replication"
)

func TestSizesMustFitTheNodesThatStoreThem(t *testing.T) {
	const gb = 1_000_000_000
	queue := func(stream string, replicas int, size int64) Queue {
		return Queue{Stream: stream, Spec: Spec{Path: "/" + stream, Replicas: replicas, MaxBytes: size}}
	}
	// Of five nodes with 10 GB each, a, b and c have reserved 4 GB for /old. Node e has only 1 GB, and is down.
	n := &Node{cache: newBucketCache()}
	n.cache.queues[queueID("/old")] = queue("old", 3, gb)
	n.cache.members["e"] = Member{Name: "e", MaxStore: gb}
	old := replication.Replica{Leader: "a"}
	for _, name := range []string{"a", "b", "c"} {
		old.Voters = append(old.Voters, replication.PeerID(name))
	}
	holder := replication.Report{MaxStore: 10 * gb, Replicas: map[string]replication.Replica{"old": old}}
	s := replication.Survey{Nodes: map[string]replication.Report{
		"a": holder, "b": holder, "c": holder, "d": {MaxStore: 10 * gb},
	}}
	for _, c := range []struct {
		queue Queue
		fits  bool
	}{
		{queue("old", 3, 2*gb), true},
		{queue("old", 3, 3*gb), false},
		{queue("old", 5, gb), false},
		{queue("new", 3, gb), true},
		{queue("new", 3, 2*gb), false},
		{queue("new", 5, gb), false},
		{queue("new", 5, gb/10), true},
	} {
		if _, err := n.checkSpace(s, c.queue, n.Queues()); errors.Is(err, ErrSpec) == c.fits {
			t.Errorf("%+v: got %v", c.queue.Spec, err)
		}
	}
}

func TestAWildcardAddressIsNotAdvertised(t *testing.T) {
	for listen, want := range map[string]string{
		"0.0.0.0:7444": "127.0.0.1:7444", "[::]:7444": "127.0.0.1:7444", "n1:7444": "n1:7444",
	} {
		if got := advertised(listen, []string{"127.0.0.1:7445"}); got != want {
			t.Errorf("%s: got %s, want %s", listen, got, want)
		}
	}
}
