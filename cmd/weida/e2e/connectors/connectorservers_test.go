//go:build cluster && servers && linux

package connectors

import (
	"crypto/rand"
	"crypto/tls"
	"net/url"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/weir-agent/weir/cmd/weida/e2e/internal/weidatest"
	"github.com/weir-agent/weir/cmd/weida/internal/brokerapi"
	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/weida"
	queues "github.com/weir-agent/weir/weida/broker"
)

func startBridge(t *testing.T, direction string, o remote, address string) *bridge {
	b := newBridge(t, direction, o.settings())
	// A stop that waits for this timeout fails the test as a hang.
	b.head = strings.Replace(b.head, "[trust]", "shutdown_timeout = \"1h\"\n[trust]", 1)
	b.start(address, "")
	return b
}

// checkFailover sends a message through a server whose address begins with a host that is down.
func checkFailover(t *testing.T, o remote, address string) {
	address = strings.Replace(address, "@", "@"+testaddr.Reserve(t)+",", 1)
	in := startBridge(t, "from", o, address)
	out := startBridge(t, "to", o, address)
	out.flush("through the second host")
	in.awaitAll("through the second host")
	in.MustStop()
	out.MustStop()
}

// checkStall has two brokers send to a server that stalls. One must stop, and the other recover.
func checkStall(t *testing.T, o remote, stall, resume func()) {
	stops, stays := startBridge(t, "to", o, o.login[0]), startBridge(t, "to", o, o.login[0])
	stops.flush("before")
	stays.flush("before")
	stall()
	lines := numberedLines(strings.Repeat("x", serverLimit/2), 300) // more than a socket's buffers hold
	stops.send(lines...)
	stays.send(lines[:10]...)
	for _, b := range []*bridge{stops, stays} {
		b.AwaitText(b.Log, weidatest.Contains("confirmed no message"))
	}
	stops.MustStop()
	resume()
	stops.start(o.login[0], "")
	for _, b := range []*bridge{stops, stays} {
		if dead := b.flush("after"); dead != 0 {
			t.Errorf("the stall caused %d dead letters", dead)
		}
		if list := weidatest.Run(t, nil, "connector", "list", "--admin", b.admin).Out; !strings.Contains(list, "ready") {
			t.Errorf("after the stall: %s", list)
		}
	}
}

func TestRabbitMQConnectors(t *testing.T) {
	creds := newCredentials(t)
	o := startRabbitMQ(t, creds)
	o.control("add_vhost", "shop")
	o.control("set_permissions", "-p", "shop", login, ".*", ".*", ".*")
	channelTo := func(vhost string) *amqp.Channel {
		u, err := url.Parse(o.login[0])
		weidatest.Succeed(t, err)
		conn, err := amqp.DialTLS("amqps://"+login+":"+password+"@"+u.Host+"/"+vhost,
			&tls.Config{RootCAs: creds.authority.Pool()})
		weidatest.Succeed(t, err)
		t.Cleanup(func() { _ = conn.Close() })
		channel, err := conn.Channel()
		weidatest.Succeed(t, err)
		return channel
	}
	for queue, o := range map[string]remote{"test": o, "test1": asAMQP1(o)} {
		t.Run("virtual host and failover of "+queue, func(t *testing.T) {
			_, err := channelTo("shop").QueueDeclare(queue+"-shop", true, false, false, false, nil)
			weidatest.Succeed(t, err)
			checkFailover(t, o, o.login[0]+"-shop?vhost=shop")
		})
		t.Run("shared id in "+queue, func(t *testing.T) {
			channel := channelTo("")
			for _, body := range []string{"a", "b", "a", "c"} {
				weidatest.Succeed(t, channel.PublishWithContext(t.Context(), "", queue+"-a", false, false,
					amqp.Publishing{MessageId: strings.Repeat("ab", 32), Body: []byte(body)}))
			}
			startBridge(t, "from", o, o.login[0]+"-a").wantAdmitted(3, 1)
		})
	}
	t.Run("alarm", func(t *testing.T) {
		checkStall(t, o, func() { o.control("set_vm_memory_high_watermark", "0") },
			func() { o.control("set_vm_memory_high_watermark", "0.4") })
	})
}

func (b *bridge) wantAdmitted(messages, duplicates uint64) {
	b.t.Helper()
	var got brokerapi.Queue
	b.await("the messages", func(q brokerapi.Queue) bool {
		got = q
		return q.Admitted+q.Repeats >= messages+duplicates
	})
	if got.Admitted != messages {
		b.t.Errorf("%d messages are stored, want %d", got.Admitted, messages)
	}
}

func TestKafkaConnectors(t *testing.T) {
	o := startKafka(t, newCredentials(t))
	t.Run("failover", func(t *testing.T) { checkFailover(t, o, o.login[0]+"-b") })
	t.Run("large message", func(t *testing.T) {
		o.kafka.AddTopic("test-large", 1, "max.message.bytes", "3000000")
		var text strings.Builder
		for text.Len() < 6_000_000 {
			text.WriteString(rand.Text())
		}
		fits := text.String()[:2_000_000]
		dead := startBridge(t, "to", o, o.login[0]+"-large").flush(fits, text.String(), fits, "small")
		if stored := len(o.kafka.Records("test-large")); dead != 1 || stored != 3 {
			t.Errorf("got %d dead letters and %d records, want 1 and 3", dead, stored)
		}
	})
	t.Run("aborted transaction", func(t *testing.T) {
		o.kafka.AddTopic("test-txn", 1)
		client := o.kafka.Client(kgo.TransactionalID("t"), kgo.DefaultProduceTopic("test-txn"))
		for _, body := range []string{"aborted", "committed"} {
			weidatest.Succeed(t, client.BeginTransaction())
			weidatest.Succeed(t, client.ProduceSync(t.Context(), kgo.StringRecord(body)).FirstErr())
			weidatest.Succeed(t, client.EndTransaction(t.Context(), body == "committed"))
		}
		if got := startBridge(t, "from", o, o.login[0]+"-txn").awaitAll("committed"); len(got) != 1 {
			t.Errorf("got %v, want only the committed record", got)
		}
	})
	t.Run("crash", func(t *testing.T) {
		in := startBridge(t, "from", o, o.login[0])
		checkStall(t, o, o.server.Kill, func() {
			in.AwaitText(in.Log, weidatest.Contains("connector failed"))
			in.MustStop()
			o.server.Restart()
		})
	})
}

func TestMQTTConnectorsFailOver(t *testing.T) {
	o := startMosquitto(t, newCredentials(t))
	checkFailover(t, o, o.login[0])
}

func TestNATSConnectors(t *testing.T) {
	o := startNATS(t, newCredentials(t))
	t.Run("two producers use one id", func(t *testing.T) {
		rt, err := weida.NewRuntime(weida.Options{})
		weidatest.Succeed(t, err)
		defer func() { _ = rt.Shutdown() }()
		meta := weida.Meta{Extensions: []weida.Extension{{Key: queues.RecordIDExtension, Value: strings.Repeat("i", 32)}}}
		for _, body := range []string{"a", "a", "b", "b"} {
			out := startBridge(t, "to", o, o.login[0])
			producer := rt.Requester(weida.ClientTLS{})
			weidatest.Succeed(t, producer.Connect(t.Context(), out.in))
			_, err := producer.Request(t.Context(), meta, []byte(body))
			weidatest.Succeed(t, err)
			out.flush("other")
		}
		if got := startBridge(t, "from", o, o.login[0]).awaitAll("a", "b"); got["a"] != 1 || got["b"] != 1 {
			t.Errorf("got %v, want a and b once", got)
		}
	})
	t.Run("failover", func(t *testing.T) { checkFailover(t, o, o.login[0]+"-b") })
}
