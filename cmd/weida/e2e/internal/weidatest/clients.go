//go:build cluster && linux

package weidatest

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	mathrand "math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/ledger"
	"github.com/weir-agent/weir/weida"
	queues "github.com/weir-agent/weir/weida/broker"
)

// Traffic is a ledger of the messages from the producers to the consumers. A message's body begins
// with its name.
type Traffic struct {
	sent    ledger.Sent
	arrived ledger.Arrived

	mu      sync.Mutex
	longest time.Duration // between two confirms, since the last call of gap
	last    time.Time
}

func (l *Traffic) confirm(name, id string) {
	l.sent.Ack(name, id)
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if !l.last.IsZero() {
		l.longest = max(l.longest, now.Sub(l.last))
	}
	l.last = now
}

// Gap returns the longest time between two confirms since the last call.
func (l *Traffic) Gap() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	longest := max(l.longest, time.Since(l.last))
	l.longest = 0
	return longest.Round(time.Millisecond)
}

// AwaitProgress waits until more messages are confirmed.
func (l *Traffic) AwaitProgress(t *testing.T) {
	t.Helper()
	before := l.sent.AckedCount()
	launchtest.Until(t, "more confirms", func() bool { return l.sent.AckedCount() > before+100 })
}

func (l *Traffic) String() string { return fmt.Sprint(l.sent.AckedCount(), " confirmed") }

// Clients is a set of producers and consumers connected to all nodes.
type Clients struct {
	Ledger    *Traffic
	paused    sync.RWMutex // a producer holds it for reading while it sends
	rt        *weida.Runtime
	id        *weida.Identity
	urls      []string
	sending   atomic.Bool
	Large     atomic.Bool    // some messages have largeBytes
	producing sync.WaitGroup // producers
	work      sync.WaitGroup // all other goroutines
	End       context.CancelFunc
}

// NewPipelineClients is like newClients but produces to one queue and consumes from another.
func NewPipelineClients(
	t *testing.T,
	nodes []*ClusterNode,
	into, outOf string,
	producers int,
	socket net.PacketConn,
) *Clients {
	t.Helper()
	id, err := weida.GenerateIdentity()
	if err != nil {
		t.Fatal(err)
	}
	promised := weida.Guarantees{Acknowledgement: weida.AckReplicated, Durability: weida.Flushed, Replicas: 2}
	rt, err := weida.NewRuntime(weida.Options{DialFrom: socket, Offered: promised, Required: promised})
	if err != nil {
		t.Fatal(err)
	}
	c := &Clients{Ledger: new(Traffic), rt: rt, id: id}
	for _, n := range nodes {
		c.urls = append(c.urls, n.URL(into))
	}
	ctx, end := context.WithCancel(context.Background())
	c.End = end
	c.sending.Store(true)
	requester := rt.Requester(weida.ClientTLS{Identity: id})
	c.dial(ctx, requester.Connect)
	for range producers {
		c.producing.Go(func() { c.produce(ctx, requester) })
	}
	for _, n := range nodes {
		c.work.Go(func() { c.consume(ctx, n.URL(outOf)) })
	}
	return c
}

// dial connects to all nodes concurrently, retrying each until it succeeds.
func (c *Clients) dial(ctx context.Context, connect func(context.Context, string) error) {
	for _, url := range c.urls {
		c.work.Go(func() { connectWithRetry(ctx, connect, url) })
	}
}

func connectWithRetry(ctx context.Context, connect func(context.Context, string) error, url string) {
	for ctx.Err() == nil {
		limit, cancel := context.WithTimeout(ctx, 2*time.Second)
		err := connect(limit, url)
		cancel()
		if err == nil {
			return
		}
	}
}

const (
	nameBytes = 26
	// largeBytes is the size of a message that spans several log records.
	largeBytes = 3 << 20
	// One in largeEvery messages is large.
	largeEvery = 2000
)

// produce sends messages one at a time, retrying each until it is confirmed.
func (c *Clients) produce(ctx context.Context, r *weida.Requester) {
	for c.sending.Load() && ctx.Err() == nil {
		body := make([]byte, 256)
		if c.Large.Load() && mathrand.IntN(largeEvery) == 0 {
			body = make([]byte, largeBytes)
		}
		id := make([]byte, 32)
		_, _ = rand.Read(id) // it never fails
		name := rand.Text()[:nameBytes]
		copy(body, name)
		c.Ledger.sent.Send(name) // once, since each retry has the same id
		c.paused.RLock()
		for ctx.Err() == nil && !c.request(ctx, r, string(id), body) {
		}
		c.paused.RUnlock()
	}
}

// Pause waits for the messages that are being sent, and stops the producers until Resume.
func (c *Clients) Pause() { c.paused.Lock() }

// Resume ends a Pause.
func (c *Clients) Resume() { c.paused.Unlock() }

func (c *Clients) request(ctx context.Context, r *weida.Requester, id string, body []byte) bool {
	limit, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	reply, err := r.Request(limit,
		weida.Meta{Extensions: []weida.Extension{{Key: queues.RecordIDExtension, Value: id}}}, body)
	if err == nil {
		_, err = reply.Collect(0)
	}
	if err != nil || reply.Meta().Achieved.Value < weida.LevelReplicated {
		return false
	}
	c.Ledger.confirm(string(body[:nameBytes]), id)
	return true
}

// consume consumes through one node. It settles each large message only when the next large one
// arrives, which forces compaction to move it.
func (c *Clients) consume(ctx context.Context, url string) {
	s := c.rt.Subscriber(weida.ClientTLS{Identity: c.id})
	defer s.Close()
	if err := s.Subscribe(""); err != nil {
		panic(err)
	}
	events := s.Events()
	c.work.Go(func() {
		for {
			event, err := events.Next(ctx)
			if err != nil {
				return
			}
			if _, up := event.(weida.Connected); up {
				_ = s.Grant("", math.MaxInt64) // retried on reconnect
			}
		}
	})
	connectWithRetry(ctx, s.Connect, url)
	held := func() {}
	defer func() { held() }()
	for {
		in, err := s.Recv(ctx)
		if err != nil {
			return
		}
		body, err := in.Collect(largeBytes)
		if err != nil {
			in.Reporter().Finish()
			continue
		}
		id, _ := in.Meta().Extension(queues.RecordIDExtension)
		c.Ledger.arrived.Deliver(string(body[:min(len(body), nameBytes)]), ledger.Delivery{
			ID: cmp.Or(id, "none"), Attempt: max(1, in.Meta().DeliveryAttempt), At: time.Now(), From: url,
		})
		settle := func() {
			in.Reporter().Report(weida.LevelProcessed, uint64(len(body)))
			in.Reporter().Finish()
		}
		if len(body) == largeBytes {
			settle, held = held, settle
		}
		settle()
	}
}

// Finish stops the producers, waits until all confirmed messages are consumed, and checks the
// ledger.
func (c *Clients) Finish(t *testing.T) {
	t.Helper()
	c.sending.Store(false)
	late := time.AfterFunc(TestTimeout, c.End)
	c.producing.Wait() // each waits for its last confirm
	late.Stop()
	deadline, poll := time.Now().Add(TestTimeout), time.NewTicker(launch.Poll)
	defer poll.Stop()
	for _, name := range c.Ledger.sent.Acked() {
		for c.Ledger.arrived.Copies(name) == 0 && time.Now().Before(deadline) {
			<-poll.C
		}
	}
	c.End()
	if err := c.rt.Shutdown(); err != nil && !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	c.work.Wait()
	got := ledger.Balance(&c.Ledger.sent, &c.Ledger.arrived)
	t.Log("at the end:", got)
	if err := got.Err(); err != nil || got.Acked == 0 {
		t.Errorf("%v; want some acked, and a ledger that balances: %v", got, err)
	}
}
