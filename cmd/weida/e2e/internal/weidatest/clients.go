//go:build cluster && (linux || darwin)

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
	"github.com/weir-agent/weir/internal/test/seedtest"
	"github.com/weir-agent/weir/weida"
	queues "github.com/weir-agent/weir/weida/broker"
)

// Traffic is a ledger of the messages from the producers to the consumers.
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
	paused    sync.RWMutex    // a producer holds it for reading while it sends
	ctx       context.Context // done after End
	rt        *weida.Runtime
	requester *weida.Requester
	id        *weida.Identity
	urls      []string
	random    *mathrand.Rand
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
	c := &Clients{Ledger: new(Traffic), rt: rt, id: id, random: seedtest.Rand(t)}
	for _, n := range nodes {
		c.urls = append(c.urls, n.URL(into))
	}
	ctx, end := context.WithCancel(context.Background())
	c.ctx = ctx
	c.End = end
	c.sending.Store(true)
	c.requester = rt.Requester(weida.ClientTLS{Identity: id})
	c.dial(ctx, c.requester.Connect)
	for range producers {
		c.producing.Go(func() { c.produce(ctx) })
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
	// largeBytes is the size of a message that spans several log records.
	largeBytes = 3 << 20
	// One in largeEvery messages is large.
	largeEvery = 2000
	// One in cancelEvery attempts is canceled inside its body.
	cancelEvery = 50
	// attemptTimeout limits an attempt, not counting its pause.
	attemptTimeout = 5 * time.Second
)

// newLabel returns a label for the ledger, from which the size and content of a message follow.
func (c *Clients) newLabel() string { return fmt.Sprintf("%016x", c.random.Uint64()) }

// produce sends messages one at a time.
func (c *Clients) produce(ctx context.Context) {
	for c.sending.Load() && ctx.Err() == nil {
		mix := ledger.Mix{Largest: 64 << 10, LargeOneIn: 20}
		if c.Large.Load() {
			mix.Largest = 1 << 20
		}
		name := mix.Name(c.newLabel())
		if c.Large.Load() && c.random.IntN(largeEvery) == 0 {
			name = mix.NameOfSize(c.newLabel(), largeBytes)
		}
		c.paused.RLock()
		c.send(ctx, name, func() {})
		c.paused.RUnlock()
	}
}

// InsideBodies calls fault while several producers pause inside long messages, which they finish afterwards.
func (c *Clients) InsideBodies(t *testing.T, fault func()) {
	t.Helper()
	const producers = 24
	resume := make(chan struct{})
	defer close(resume)
	var pausing atomic.Int64
	for i := range producers {
		name := ledger.Mix{}.NameOfSize(c.newLabel(), 32<<10*(1+i%2)+1)
		pause := sync.OnceFunc(func() {
			pausing.Add(1)
			<-resume
		})
		c.producing.Go(func() { c.send(c.ctx, name, pause) })
	}
	launchtest.Until(t, "the producers to pause", func() bool { return pausing.Load() == producers })
	c.Ledger.AwaitProgress(t) // meanwhile, the nodes forward what they have
	fault()
}

// Pause waits for the messages that are being sent, and stops the producers until Resume.
func (c *Clients) Pause() { c.paused.Lock() }

// Resume ends a Pause.
func (c *Clients) Resume() { c.paused.Unlock() }

// send retries a message until it is confirmed.
func (c *Clients) send(ctx context.Context, name string, pause func()) {
	id := make([]byte, 32)
	_, _ = rand.Read(id)     // it never fails
	c.Ledger.sent.Send(name) // once, since each retry has the same id
	body := ledger.Payload(name)
	for ctx.Err() == nil {
		if c.attempt(ctx, string(id), body, pause) {
			c.Ledger.confirm(name, string(id))
			return
		}
	}
}

// attempt reports whether a request was confirmed. It calls pause inside the body or just before its end. It does
// not promise a length, so that the ledger sees what the queue's own check of the length would hide.
func (c *Clients) attempt(ctx context.Context, id string, body []byte, pause func()) bool {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	limit := time.AfterFunc(attemptTimeout, cancel)
	defer limit.Stop()
	meta := weida.Meta{Extensions: []weida.Extension{{Key: queues.RecordIDExtension, Value: id}}}
	request, reply, err := c.requester.Open(ctx, meta)
	if err != nil {
		return false
	}
	defer reply.Close()
	defer request.Cancel()

	cut := min(c.random.IntN(2*len(body)), len(body))
	if _, err := request.Write(body[:cut]); err != nil {
		return false
	}
	limit.Stop()
	pause()
	limit.Reset(attemptTimeout)
	if c.random.IntN(cancelEvery) == 0 {
		cancel() // so Finish must fail
	} else if _, err := request.Write(body[cut:]); err != nil {
		return false
	}
	if _, err := request.Finish(); err != nil {
		return false
	}

	confirm, err := reply.Recv()
	if err == nil {
		_, err = confirm.Collect(0)
	}
	return err == nil && confirm.Meta().Achieved.Value >= weida.LevelReplicated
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
		c.Ledger.arrived.Deliver(string(body), ledger.Delivery{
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
	deadline, poll := time.Now().Add(TestTimeout), time.NewTicker(20*launch.Poll)
	defer poll.Stop()
	for time.Now().Before(deadline) {
		// A damaged message never arrives whole, so there is no point in waiting for it.
		if got := ledger.Balance(&c.Ledger.sent, &c.Ledger.arrived); len(got.Lost) <= len(got.Invented) {
			break
		}
		<-poll.C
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
