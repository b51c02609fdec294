package weidaraft

import (
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/weir-agent/weir/weida"
)

const (
	benchNodes   = 3
	benchWriters = 100 // over all groups; each waits for its commit
	benchBytes   = 256
	benchRound   = 2 * time.Second
)

// BenchmarkCommits compares this transport with Raft's TCP transport, on three nodes in one process with
// raft-boltdb. Each iteration measures both in turn on fresh clusters, so use -benchtime 3x or similar.
func BenchmarkCommits(b *testing.B) {
	for _, groups := range []int{1, 100} {
		b.Run(fmt.Sprint("groups=", groups), func(b *testing.B) {
			var tcp, ours measurement
			for b.Loop() {
				tcp.add(b, groups, tcpNetwork)
				ours.add(b, groups, weidaNetwork)
			}
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(tcp.rate(), "tcp-commits/s")
			b.ReportMetric(ours.rate(), "weida-commits/s")
			b.ReportMetric(ours.rate()/tcp.rate(), "ratio")
			b.ReportMetric(float64(tcp.sockets), "tcp-sockets")
			b.ReportMetric(float64(ours.sockets), "weida-sockets")
		})
	}
}

// opener returns the transport of a group on a node.
type opener func(node, group int) (raft.ServerID, raft.Transport)

// closers holds what one measurement must close, in order of creation.
type closers []func() error

func tcpNetwork(b *testing.B, _ *closers) opener {
	return func(node, _ int) (raft.ServerID, raft.Transport) {
		transport, err := raft.NewTCPTransport("127.0.0.1:0", nil, 3, defaultTimeout, io.Discard)
		must(b, err)
		return raft.ServerID(fmt.Sprint(node)), pooled{transport}
	}
}

// pooled also closes the pool of a TCP transport, whose sockets would count in the next measurement.
type pooled struct{ *raft.NetworkTransport }

func (p pooled) Close() error {
	p.CloseStreams()
	return p.NetworkTransport.Close()
}

func weidaNetwork(b *testing.B, cleanup *closers) opener {
	var nodes []*Node
	var keys []weida.Fingerprint
	for range benchNodes {
		identity, err := weida.GenerateIdentity()
		must(b, err)
		socket, err := net.ListenPacket("udp", "127.0.0.1:0")
		must(b, err)
		node, err := NewNode(socket, Options{Identity: identity})
		must(b, err)
		*cleanup = append(*cleanup, node.Close)
		nodes = append(nodes, node)
		keys = append(keys, identity.Fingerprint())
	}
	for _, node := range nodes {
		node.SetMembers(keys...)
	}
	return func(node, group int) (raft.ServerID, raft.Transport) {
		transport, err := nodes[node].Transport(fmt.Sprint(group))
		must(b, err)
		return raft.ServerID(keys[node].String()), transport
	}
}

// benchConfig slows Raft's timers if there are many groups. With the defaults, their idle traffic and
// elections alone can saturate a small machine, on either transport.
func benchConfig(id raft.ServerID, groups int) *raft.Config {
	config := quietConfig(id)
	if groups > 1 {
		config.HeartbeatTimeout = 5 * time.Second
		config.ElectionTimeout = 5 * time.Second
		config.LeaderLeaseTimeout = 5 * time.Second
		config.CommitTimeout = time.Second
	}
	return config
}

func startGroup(b *testing.B, group, groups int, open opener, cleanup *closers) (replicas []*raft.Raft) {
	var cluster raft.Configuration
	for node := range benchNodes {
		id, transport := open(node, group)
		db, err := raftboltdb.NewBoltStore(filepath.Join(b.TempDir(), "raft.db"))
		must(b, err)
		config := benchConfig(id, groups)
		replica, err := raft.NewRaft(config, new(ledger), db, db, raft.NewDiscardSnapshotStore(), transport)
		must(b, err)
		*cleanup = slices.Insert(*cleanup, 0, db.Close) // last, since a late heartbeat over TCP may write to it
		*cleanup = append(*cleanup, func() error { return replica.Shutdown().Error() })
		replicas = append(replicas, replica)
		cluster.Servers = append(cluster.Servers, raft.Server{ID: id, Address: transport.LocalAddr()})
	}
	must(b, replicas[group%benchNodes].BootstrapCluster(cluster).Error())
	return replicas
}

// commitOne retries until the group has committed a write.
func commitOne(b *testing.B, replicas []*raft.Raft) {
	for began := time.Now(); !b.Failed(); {
		for _, r := range replicas {
			if r.State() == raft.Leader && r.Apply(make([]byte, benchBytes), 0).Error() == nil {
				return
			}
		}
		if time.Since(began) > 3*time.Minute {
			b.Error("a group has no stable leader")
		}
		time.Sleep(10 * time.Millisecond)
	}
}

type measurement struct {
	commits atomic.Int64
	elapsed time.Duration
	sockets int
}

func (m *measurement) rate() float64 { return float64(m.commits.Load()) / m.elapsed.Seconds() }

func (m *measurement) add(b *testing.B, groups int, network func(*testing.B, *closers) opener) {
	before := openSockets()
	var cleanup closers
	open := network(b, &cleanup)
	var all [][]*raft.Raft
	for group := range groups {
		all = append(all, startGroup(b, group, groups, open, &cleanup))
	}
	for _, replicas := range all {
		commitOne(b, replicas)
	}
	began := time.Now()
	var writers sync.WaitGroup
	for i := range benchWriters {
		writers.Go(func() {
			for time.Since(began) < benchRound {
				commitOne(b, all[i%groups])
				m.commits.Add(1)
			}
		})
	}
	writers.Wait()
	m.elapsed += time.Since(began)
	m.sockets = len(slices.DeleteFunc(openSockets(), func(s string) bool { return slices.Contains(before, s) }))
	for _, stop := range slices.Backward(cleanup) {
		must(b, stop())
	}
}

// openSockets lists this process's sockets. It finds none on systems other than Linux.
func openSockets() (sockets []string) {
	descriptors, _ := filepath.Glob("/proc/self/fd/*")
	for _, path := range descriptors {
		if target, _ := os.Readlink(path); strings.HasPrefix(target, "socket:") {
			sockets = append(sockets, target)
		}
	}
	return sockets
}
