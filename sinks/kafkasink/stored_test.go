//go:build !nokafka

package kafkasink

import (
	"testing"
	"time"

	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/kafkasink/kafkatest"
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
