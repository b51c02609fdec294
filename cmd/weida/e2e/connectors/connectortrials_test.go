//go:build cluster && servers && linux

package connectors

import (
	"crypto/rand"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/eclipse/paho.golang/paho"

	"github.com/weir-agent/weir/cmd/weida/e2e/internal/weidatest"
	"github.com/weir-agent/weir/cmd/weida/internal/brokerapi"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// serverLimit is the size of the largest message that the servers take, in bytes.
const serverLimit = 100_000

// bridge is a single broker with the queues /q and /dead, and one connector of /q.
type bridge struct {
	*weidatest.Process
	t                    *testing.T
	file, head, admin    string
	direction, login, in string
}

func newBridge(t *testing.T, direction, login string) *bridge {
	dir, file := weidatest.BrokerDir(t, "[[queue]]\npath = \"/dead\"\n"+
		"[[queue]]\npath = \"/q\"\nmax_attempts = 1\ndead_letter = \"/dead\"\n")
	head, err := os.ReadFile(file)
	weidatest.Succeed(t, err)
	return &bridge{
		t: t, file: file, head: string(head), admin: filepath.Join(dir, "a"), direction: direction, login: login,
	}
}

// start starts the broker, with more settings for /q.
func (b *bridge) start(address, settings string) {
	table := connectorTable("trial-"+b.direction, "/q", b.direction, address, b.login)
	weidatest.Succeed(b.t, os.WriteFile(b.file, []byte(b.head+settings+"\n"+table), 0o600))
	p, urls := weidatest.Broker(b.t, b.file, 2)
	b.Process = p
	b.in = urls[1]
	p.AwaitText(p.Log, weidatest.Contains("connector ready"))
}

func (b *bridge) send(lines ...string) {
	weidatest.Run(b.t, strings.NewReader(strings.Join(lines, "\n")+"\n"), "send", b.in).Want(b.t, 0, "", "")
}

// await waits until /q satisfies ok, and returns the number of dead letters.
func (b *bridge) await(what string, ok func(brokerapi.Queue) bool) int {
	b.t.Helper()
	client := brokerapi.NewClient(b.admin)
	queues := func() []brokerapi.Queue {
		all, err := client.Queues(b.t.Context())
		weidatest.Succeed(b.t, err)
		return all
	}
	launchtest.Until(b.t, what, func() bool { return ok(queues()[1]) })
	return queues()[0].Messages
}

// flush sends lines through the connector, and returns the number of dead letters.
func (b *bridge) flush(lines ...string) int {
	b.t.Helper()
	b.send(lines...)
	return b.await("the server to have the messages", func(q brokerapi.Queue) bool { return q.Messages == 0 })
}

// awaitAll waits until /q has each of lines, and returns how often it has each message.
func (b *bridge) awaitAll(lines ...string) map[string]int {
	b.t.Helper()
	client, got, after := brokerapi.NewClient(b.admin), map[string]int{}, uint64(0)
	launchtest.Until(b.t, "the messages up to "+lines[len(lines)-1], func() bool {
		found, err := client.Peek(b.t.Context(), "/q", after, brokerapi.MaxMessages, 0)
		weidatest.Succeed(b.t, err)
		for _, m := range found {
			got[string(m.Payload)]++
			after = m.Seq
		}
		return len(found) == 0 && !slices.ContainsFunc(lines, func(line string) bool { return got[line] == 0 })
	})
	return got
}

func numberedLines(prefix string, n int) (lines []string) {
	for i := range n {
		lines = append(lines, fmt.Sprint(prefix, i))
	}
	return lines
}

// settings returns the flags of the password login as keys of a [[connector]] table.
func (o remote) settings() (text string) {
	for flag := range slices.Chunk(o.login[1:], 2) {
		text += fmt.Sprintf("%s = %q\n", strings.ReplaceAll(flag[0][2:], "-", "_"), flag[1])
	}
	return text
}

// runTrials takes a protocol's two connectors through an ordinary bad day. The server has the topics or queues
// of o with "-a" and "-b" appended, and one with "-full" that takes nothing.
func runTrials(t *testing.T, protocol string, o remote) {
	address, login := o.login[0], o.settings()
	out, in := newBridge(t, "to", login), newBridge(t, "from", login)

	t.Log("a backlog meets a full queue, a kill and a restart")
	in.start(address+"-a", "")
	in.MustStop()
	out.start(address+"-a", "")
	backlog := numberedLines("backlog ", 900)
	out.flush(backlog...)
	in.start(address+"-a", `max_bytes = "32KiB"`)
	in.await("a full queue", func(q brokerapi.Queue) bool { return q.Refused > 0 })
	in.Kill()
	in.start(address+"-a", "")
	in.awaitAll(backlog...)

	t.Log("the server refuses one message")
	var large strings.Builder
	for large.Len() < 3*serverLimit {
		large.WriteString(rand.Text())
	}
	good := numberedLines("good ", 60)
	if dead := out.flush(slices.Insert(slices.Clone(good), 30, large.String())...); dead != 1 {
		t.Fatalf("there are %d dead letters, want only the large message", dead)
	}
	in.awaitAll(good...)

	t.Log("the subscription changes")
	in.MustStop()
	in.start(address+"-b", "")
	if protocol == "mqtt" { // it tells the sender that nobody has subscribed
		out.send("unwanted")
		out.AwaitText(out.Log, weidatest.Contains("no subscriber"))
	} else {
		out.flush("unwanted")
	}
	out.Kill()
	out = newBridge(t, "to", login)
	out.start(address+"-b", "")
	out.flush("wanted")
	if got := in.awaitAll("wanted"); got["wanted"] != 1 || got["unwanted"] != 0 {
		t.Errorf("got the wanted message %d times, and the unwanted one %d times", got["wanted"], got["unwanted"])
	}
	if protocol == "kafka" { // a topic is never full
		return
	}

	t.Log("the server's queue is full")
	out.MustStop()
	reason := "takes no messages"
	if protocol == "amqp1" { // RabbitMQ 3 hangs up instead of saying so, which costs attempts
		out.head = strings.Replace(out.head, "max_attempts = 1", "max_attempts = 100", 1)
		reason = "retrying"
	}
	out.start(address+"-full", "")
	kept := numberedLines("kept ", 5)
	out.send(kept...)
	out.AwaitText(out.Log, weidatest.Contains(reason))
	out.Kill()
	out.start(address+"-b", "")
	in.awaitAll(kept...)
}

// With Mosquitto's default limits, a burst arrives whole, and a restart does not store retained messages again.
func TestMQTTBurstsAndRetainedMessages(t *testing.T) {
	address := testaddr.Reserve(t)
	host, port, _ := net.SplitHostPort(address)
	config := sinktest.File(t, fmt.Sprintf("listener %s %s\nallow_anonymous true\nuser root\n", port, host))
	server := launchtest.Start(t, exec.Command(sinktest.Program(t, "mosquitto", installServers), "-c", config))
	server.Await("mosquitto", func() bool { return sinktest.Listens(address) })
	conn, err := net.Dial("tcp", address)
	weidatest.Succeed(t, err)
	sensor := paho.NewClient(paho.ClientConfig{Conn: conn, PacketTimeout: weidatest.TestTimeout})
	_, err = sensor.Connect(t.Context(), &paho.Connect{ClientID: "sensor", CleanStart: true})
	weidatest.Succeed(t, err)
	defer sensor.Disconnect(&paho.Disconnect{})
	publish := func(p paho.Publish, lines ...string) {
		for _, line := range lines {
			p.Payload = []byte(line)
			_, err := sensor.Publish(t.Context(), &p)
			weidatest.Succeed(t, err)
		}
	}
	in, from := newBridge(t, "from", ""), "mqtt://"+address+"/sensors/#"
	publish(paho.Publish{Topic: "sensors/a", Retain: true}, "retained") // with QoS 0, it is never resent
	in.start(from, "")
	in.awaitAll("retained")
	in.MustStop()
	in.start(from, "")
	burst := numberedLines("", 3000)
	in.Signal(syscall.SIGSTOP)
	publish(paho.Publish{Topic: "sensors/b", QoS: 1}, burst...)
	in.Signal(syscall.SIGCONT)
	if got := in.awaitAll(burst...)["retained"]; got != 1 {
		t.Errorf("the retained message is stored %d times", got)
	}
}
