//go:build !nokafka

package kafkasink

import (
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/kafkatest"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/sinktest"
)

func storedIn(server *kafkatest.Server, topic string) func() []sinktest.Stored {
	return func() []sinktest.Stored { return server.Stored(topic) }
}

func testHostilePayloads(t *testing.T, b broker) {
	b.AddTopic("hostile", 1)
	s := sinktest.Open(t, New, Options{Brokers: b.Address, Topic: "hostile"})
	sinktest.WantIntact(t, s, storedIn(b.Server, "hostile"), nil)
}

func testSlowLink(t *testing.T, b broker) {
	sinktest.WantPatience(t, b.proxy, func(d time.Duration) sinks.Sink {
		b.AddTopic("slow", 1, "max.message.bytes", "20000000")
		return sinktest.Open(t, New, Options{Brokers: b.Proxied, Topic: "slow", BatchMaxBytes: 17 << 20, AckTimeout: d})
	}, storedIn(b.Server, "slow"))
}

func TestDeliveredIsStoredInACluster(t *testing.T) {
	sinktest.Long(t)
	var proxy *sinktest.Proxy
	nodes := kafkatest.Cluster(t, 3, func(address string) string {
		p := sinktest.NewProxy(t, "tcp", address)
		if proxy == nil {
			proxy = p
		}
		return p.Address
	})
	nodes[1].AddReplicatedTopic("records", 1, 2, 3)
	s := sinktest.Open(t, New, Options{Brokers: proxy.Address, Topic: "records"})
	sinktest.WantStoredAfterLostAnswers(t, s, proxy, func() {
		nodes[0].Kill()
		nodes[1].AwaitNewLeader("records", 1)
	}, storedIn(nodes[1], "records"))
}

// A broker whose disk is full shuts down. It is read after it has got more space.
func TestDeliveredIsStoredOnAFullDisk(t *testing.T) {
	disk := t.TempDir()
	sinktest.SmallDisk(t, disk)
	server := kafkatest.Start(t, kafkatest.Config{
		More: "log.dirs=" + filepath.Join(disk, "data") + "\nmetadata.log.dir=" + t.TempDir(),
	})
	server.AddTopic("records", 1)
	s := sinktest.Open(t, New, Options{Brokers: server.Address, Topic: "records", AckTimeout: 5 * time.Second})
	sinktest.WantStoredWhenFull(t, s, 100<<10, func() []sinktest.Stored {
		server.Stop()
		if out, err := exec.Command("mount", "-o", "remount,size=64m", disk).CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		s.Close() // or it would send what it still holds
		server.Restart()
		server.AwaitNewLeader("records", 0)
		return server.Stored("records")
	})
}
