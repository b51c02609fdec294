package weidaraft

import (
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// The tests in this file follow docs/weida/raft.md, "Operations".

// operate runs a test on a group of three replicas that have committed some writes.
func operate(t *testing.T, test func(c *cluster)) {
	simulate(t, func(t *testing.T, m1, m2, m3 *machine) {
		c := &cluster{T: t}
		for _, m := range []*machine{m1, m2, m3} {
			r := &replica{machine: m, store: raft.NewInmemStore(), snapshots: raft.NewInmemSnapshotStore()}
			r.start()
			defer r.stop()
			c.replicas = append(c.replicas, r)
		}
		servers := []raft.Server{m1.Server, m2.Server, m3.Server}
		must(t, c.replicas[0].raft.BootstrapCluster(raft.Configuration{Servers: servers}).Error())
		c.commit(1)
		c.converge()
		test(c)
		c.commit(1)
		c.converge()
	})
}

// move gives a stopped replica a new address.
func (r *replica) move() {
	socket := r.network.Listen()
	must(r.t, socket.Close())
	r.addr = socket.LocalAddr()
	r.Server = Server(r.key, r.addr.String())
}

func TestNodesMoveOneAtATime(t *testing.T) {
	operate(t, func(c *cluster) {
		for _, r := range c.replicas {
			r.stop()
			r.move()
			c.until("the new address", func() bool {
				return c.leader().raft.AddVoter(r.ID, r.Address, 0, 0).Error() == nil
			})
			r.boot()
			r.start()
			c.commit(1)
			c.converge()
		}
	})
}

func TestAllNodesMoveAtOnce(t *testing.T) {
	operate(t, func(c *cluster) {
		var moved raft.Configuration
		for _, r := range c.replicas {
			r.stop()
			r.move()
			moved.Servers = append(moved.Servers, r.Server)
		}
		for _, r := range c.replicas {
			r.boot()
			transport := r.open("ledger")
			err := raft.RecoverCluster(quietConfig(r.ID), new(ledger), r.store, r.store, r.snapshots, transport, moved)
			must(c.T, err)
			must(c.T, transport.Close())
			r.start()
		}
	})
}

// applyOversized makes the leader hang on an entry, and returns both.
func (c *cluster) applyOversized() (leader *replica, entry string) {
	leader = c.leader()
	entry = strings.Repeat("x", 2*lowestMaxRPCBytes)
	leader.raft.Apply([]byte(entry), 0)
	time.Sleep(time.Minute) // fake time
	if leader.raft.State() != raft.Leader || leader.raft.CommitIndex() == leader.raft.LastIndex() {
		c.Fatal("the oversized entry does not hold up the leader")
	}
	return leader, entry
}

func TestStoppingTheLeaderDiscardsAnOversizedEntry(t *testing.T) {
	operate(t, func(c *cluster) {
		leader, entry := c.applyOversized()
		leader.stop()
		c.commit(1)
		leader.boot()
		leader.start()
		c.converge()
		if slices.Contains(leader.state.contents(), entry) {
			c.Error("the entry was applied")
		}
	})
}

type logOutput struct {
	sync.Mutex
	text strings.Builder
}

func (o *logOutput) Write(p []byte) (int, error) {
	o.Lock()
	defer o.Unlock()
	return o.text.Write(p)
}

func TestRefusedKeyIsLoggedOnce(t *testing.T) {
	simulate(t, func(t *testing.T, a, b, c *machine) {
		var output logOutput
		b.crash()
		b.config.Members = b.config.Members[1:]
		b.config.Log = slog.New(slog.NewTextHandler(&output, nil))
		b.boot()
		b.beating("g", 1)
		c.mustBeat(c.open("g"), b)
		g := a.open("g")
		for range 3 {
			_, err := a.beat(g, b)
			wantError(t, err, "lists the other as a member")
		}
		output.Lock()
		defer output.Unlock()
		got := output.text.String()
		if strings.Count(got, "\n") != 1 || !strings.Contains(got, a.key.String()+" remote="+a.addr.String()) {
			t.Errorf("got %q, want one line with the key and the address of the stranger", got)
		}
	})
}
