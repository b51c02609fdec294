//go:build linux || darwin

package connectors

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-agent/weir/cmd/weida/e2e/internal/weidatest"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/ledger"
	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/weida/connector"
	"github.com/weir-agent/weir/weida/connectors/socket"
	"github.com/weir-agent/weir/weida/connectors/zeromq"
)

var connectorHistories = flag.Uint64("connector-histories", 2, "how many histories TestConnectorHistories draws")

// connectorTable returns the configuration of a connector. direction is from or to.
func connectorTable(name, queue, direction, address string, more ...string) string {
	return fmt.Sprintf("[[connector]]\nname = %q\nqueue = %q\n%s = %q\n%s\n", name, queue, direction, address,
		strings.Join(more, "\n"))
}

// keepTalking dials address as a ZeroMQ socket and calls talk, again and again until ctx is canceled.
func keepTalking(ctx context.Context, address, kind string, talk func(socket.Codec)) {
	for ctx.Err() == nil {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
		if err != nil {
			time.Sleep(10 * time.Millisecond) // the broker is down
			continue
		}
		stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
		if peer, err := zeromq.Greet(conn, zeromq.Options{Type: kind, MaxBytes: 1 << 10}); err == nil {
			talk(peer)
		}
		stop()
		_ = conn.Close()
	}
}

// REQ sockets feed a small queue, and REP sockets drain it. The broker is killed and stopped, producers
// leave before their replies, and workers before or after their work. Whatever got a reply is processed.
func TestConnectorHistories(t *testing.T) {
	testtier.Full(t)
	for seed := range *connectorHistories {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { connectorHistory(t, seed) })
	}
}

func connectorHistory(t *testing.T, seed uint64) {
	in, out := testaddr.Reserve(t), testaddr.Reserve(t)
	nobody := `["sha256:` + strings.Repeat("0", 64) + `"]`
	dir, file := weidatest.BrokerDir(t, "[[queue]]\npath = \"/q\"\nmax_bytes = \"8KiB\"\npublish = "+nobody+"\nconsume = "+nobody+
		"\n"+connectorTable("in", "/q", "from", "zmq://"+in+"/rep", "listen = true")+
		connectorTable("out", "/q", "to", "zmq://"+out+"/req", "listen = true", "max_in_flight = 3"))
	p, urls := weidatest.Broker(t, file, 1)
	var sent ledger.Sent
	var arrived ledger.Arrived
	var processed atomic.Int64
	var resting sync.RWMutex // held while the workers pause, so that the queue fills
	producing, stopProducers := context.WithCancel(t.Context())
	working, stopWorkers := context.WithCancel(t.Context())
	var producers, workers sync.WaitGroup
	defer func() { stopProducers(); stopWorkers(); producers.Wait(); workers.Wait() }()
	for i := range uint64(3) {
		n, draw := 0, rand.New(rand.NewPCG(seed, 1+i))
		producers.Go(func() {
			keepTalking(producing, in, "REQ", func(peer socket.Codec) {
				for {
					n++
					record := ledger.Mix{}.Name(fmt.Sprint(i, "-", n))
					sent.SendUncounted(record)
					if peer.Write(&connector.Message{Body: ledger.Payload(record)}) != nil || draw.IntN(40) == 0 {
						return
					}
					if _, err := peer.Read(); err != nil {
						return
					}
					sent.Ack(record, "")
				}
			})
		})
		fate := rand.New(rand.NewPCG(seed, 10+i))
		workers.Go(func() {
			keepTalking(working, out, "REP", func(peer socket.Codec) {
				for {
					m, err := peer.Read()
					if err != nil || fate.IntN(30) == 0 {
						return
					}
					resting.RLock()
					arrived.Deliver(string(m.Body), ledger.Delivery{})
					processed.Add(1)
					resting.RUnlock()
					if fate.IntN(30) == 0 || peer.Write(new(connector.Message)) != nil {
						return
					}
				}
			})
		})
	}
	list := func(what string) string {
		return weidatest.Run(t, nil, what, "list", "--admin", filepath.Join(dir, "a")).Out
	}
	draw := rand.New(rand.NewPCG(seed, 0))
	for _, event := range draw.Perm(5) {
		goal := processed.Load() + 1 + draw.Int64N(100)
		launchtest.Until(t, "progress", func() bool { return processed.Load() >= goal })
		switch event {
		case 0:
			p.MustStop()
		case 1: // a kill with a full queue
			func() {
				resting.Lock()
				defer resting.Unlock()
				launchtest.Until(t, "a full queue", func() bool {
					return strings.Contains(list("connector"), "takes no messages")
				})
				p.Kill()
			}()
		default:
			p.Kill()
		}
		p, urls = weidatest.Broker(t, file, 1)
	}
	stopProducers()
	producers.Wait()
	launchtest.Until(t, "an empty queue", func() bool {
		return strings.Contains(strings.Join(strings.Fields(list("queue")), " "), "/q 0 ")
	})
	if err := ledger.Balance(&sent, &arrived).Err(); err != nil {
		t.Error(err)
	}
	t.Logf("%d acknowledged, %d deliveries", sent.AckedCount(), processed.Load())
	// The connectors' rights are theirs alone.
	weidatest.Run(t, nil, "request", urls[0], "--anonymous", "--data", "x").Want(t, 1, "", "may not publish")
	p.MustStop()
}
