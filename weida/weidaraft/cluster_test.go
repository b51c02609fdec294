package weidaraft

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weir-agent/weir/internal/test/simnet"
	"github.com/weir-agent/weir/internal/test/testtier"
)

// ledger is a state machine that keeps its commands in order.
type ledger struct {
	mu       sync.Mutex
	writes   []string
	restores atomic.Int64
}

func (l *ledger) Apply(entry *raft.Log) any {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.writes = append(l.writes, string(entry.Data))
	return nil
}

func (l *ledger) contents() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.writes)
}

func (l *ledger) Snapshot() (raft.FSMSnapshot, error) { return ledgerSnapshot(l.contents()), nil }

func (l *ledger) Restore(from io.ReadCloser) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.restores.Add(1)
	return json.NewDecoder(from).Decode(&l.writes)
}

type ledgerSnapshot []string

func (s ledgerSnapshot) Persist(to raft.SnapshotSink) error {
	return errors.Join(json.NewEncoder(to).Encode(s), to.Close())
}

func (ledgerSnapshot) Release() {}

// replica is a Raft server whose stores outlive a crash, while its state machine does not.
type replica struct {
	*machine
	store     *raft.InmemStore
	snapshots raft.SnapshotStore
	state     *ledger
	raft      *raft.Raft
}

func quietConfig(id raft.ServerID) *raft.Config {
	config := raft.DefaultConfig()
	config.LocalID = id
	config.LogOutput = io.Discard
	config.LogLevel = "off"
	return config
}

const trailingLogs = 5

func (r *replica) start() {
	config := quietConfig(r.ID)
	config.TrailingLogs = trailingLogs
	r.state = new(ledger)
	var err error
	r.raft, err = raft.NewRaft(config, r.state, r.store, r.store, r.snapshots, r.open("ledger"))
	must(r.t, err)
}

func (r *replica) stop() {
	r.crash()
	must(r.t, r.raft.Shutdown().Error())
}

// cluster is a client that never assumes who leads: any write may fail, and only confirmed writes count.
type cluster struct {
	*testing.T
	replicas  []*replica
	proposed  int
	committed []string
}

func (c *cluster) until(what string, done func() bool) {
	c.Helper()
	for deadline := time.Now().Add(10 * time.Minute); !done(); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(deadline) {
			c.Fatalf("gave up waiting for %s", what)
		}
	}
}

func (c *cluster) leader() *replica {
	var i int
	c.until("a leader", func() bool {
		i = slices.IndexFunc(c.replicas, func(r *replica) bool { return !r.cut.Load() && r.raft.State() == raft.Leader })
		return i >= 0
	})
	return c.replicas[i]
}

// propose starts a few writes, and returns the function that records their outcomes.
func (c *cluster) propose(leader *replica) (finish func()) {
	futures := map[string]raft.ApplyFuture{}
	for range trailingLogs {
		c.proposed++
		write := fmt.Sprint(c.proposed)
		futures[write] = leader.raft.Apply([]byte(write), 0)
		time.Sleep(time.Millisecond)
	}
	return func() {
		for write, future := range futures {
			if future.Error() == nil {
				c.committed = append(c.committed, write)
			}
		}
	}
}

func (c *cluster) commit(writes int) {
	target := len(c.committed) + writes
	c.until("commits", func() bool {
		c.propose(c.leader())()
		return len(c.committed) >= target
	})
}

// converge waits until the connected replicas are equal and have every committed write.
func (c *cluster) converge() {
	c.Helper()
	c.until("every committed write on every replica", func() bool {
		want := c.leader().state.contents()
		lost := slices.ContainsFunc(c.committed, func(write string) bool { return !slices.Contains(want, write) })
		differs := func(r *replica) bool { return !r.cut.Load() && !slices.Equal(r.state.contents(), want) }
		return !lost && !slices.ContainsFunc(c.replicas, differs)
	})
}

// isolate cuts a replica off while writes are in flight.
func (c *cluster) isolate(victim *replica) {
	finish := c.propose(c.leader())
	victim.cut.Store(true)
	finish()
}

func (c *cluster) restartLeader() {
	victim := c.leader()
	c.isolate(victim)
	victim.stop()
	c.commit(1)
	victim.boot()
	victim.start()
}

// partition isolates a replica until the others have compacted the entries that it lacks.
func (c *cluster) partition(victim *replica) {
	c.isolate(victim)
	c.commit(4 * trailingLogs)
	c.converge()
	for _, r := range c.replicas {
		if r != victim {
			must(c.T, r.raft.Snapshot().Error())
		}
	}
	time.Sleep(2 * defaultTimeout) // an RPC from before the compaction could still carry the entries
	before := victim.state.restores.Load()
	victim.cut.Store(false)
	c.converge()
	if victim.state.restores.Load() == before {
		c.Error("the replica caught up without a snapshot")
	}
}

func TestNoCommittedWriteIsLost(t *testing.T) {
	for seed := range testtier.Size[uint64](1, 4) {
		simulate(t, func(t *testing.T, m1, m2, m3 *machine) {
			m1.network.Set(simnet.Conditions{
				Delay: time.Millisecond, Loss: 0.02, Duplicate: 0.02, Reorder: 0.05, HoldBack: 5 * time.Millisecond,
			})
			c := &cluster{T: t}
			for _, m := range []*machine{m1, m2, m3} {
				snapshots, err := raft.NewFileSnapshotStore(t.TempDir(), 2, io.Discard)
				must(t, err)
				r := &replica{machine: m, store: raft.NewInmemStore(), snapshots: snapshots}
				r.start()
				defer r.stop()
				c.replicas = append(c.replicas, r)
			}
			servers := []raft.Server{m1.Server, m2.Server, m3.Server}
			must(t, c.replicas[0].raft.BootstrapCluster(raft.Configuration{Servers: servers}).Error())

			random := rand.New(rand.NewPCG(seed, 0))
			faults := []func(){
				c.restartLeader,
				c.restartLeader,
				func() { c.partition(c.leader()) },
				func() { c.partition(c.replicas[random.IntN(len(c.replicas))]) },
				func() {
					c.until("a handover", func() bool { return c.leader().raft.LeadershipTransfer().Error() == nil })
				},
			}
			for _, i := range random.Perm(len(faults)) {
				c.commit(1)
				c.converge()
				t.Logf("seed %d: fault %d after %d of %d writes", seed, i, len(c.committed), c.proposed)
				faults[i]()
			}
			c.commit(1)
			c.converge()
		})
	}
}
