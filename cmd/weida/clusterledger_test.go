//go:build cluster && linux

package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	mathrand "math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/event"
	"github.com/weir-agent/weir/weida"
	queues "github.com/weir-agent/weir/weida/broker"
)

// ledger tracks each message, by record id, from producer to consumer.
type ledger struct {
	mu         sync.Mutex
	confirmed  map[string]bool
	deliveries map[string][]delivery
	missing    int // confirmed but not yet delivered
	duplicates int
	late       int           // first attempts that arrived after a marked redelivery
	unmarked   []string      // delivery history of each unmarked duplicate
	longest    time.Duration // between two confirms, since the last call of gap
	last       time.Time
	changed    event.Event
}

// delivery is one delivery of a message.
type delivery struct {
	attempt uint64
	from    string // URL of the node
	at      time.Time
}

func newLedger() *ledger {
	return &ledger{confirmed: map[string]bool{}, deliveries: map[string][]delivery{}}
}

func (l *ledger) confirm(id string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.changed.Broadcast()
	if !l.confirmed[id] && l.deliveries[id] == nil {
		l.missing++
	}
	l.confirmed[id] = true
	if now := time.Now(); !l.last.IsZero() {
		l.longest = max(l.longest, now.Sub(l.last))
		l.last = now
	} else {
		l.last = now
	}
}

func (l *ledger) deliver(id string, attempt uint64, from string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.changed.Broadcast()
	before := l.deliveries[id]
	if before == nil && l.confirmed[id] {
		l.missing--
	}
	l.deliveries[id] = append(before, delivery{attempt, from, time.Now()})
	if before != nil {
		l.duplicates++
		switch {
		case attempt >= 2:
		case slices.ContainsFunc(before, func(t delivery) bool { return t.attempt < 2 }):
			l.unmarked = append(l.unmarked, fmt.Sprintf("\n%x:%v", id[:4], l.deliveries[id]))
		default: // the first consumer stalled, as in TestRedeliveriesAreMarked
			l.late++
		}
	}
}

// gap returns the longest time between two confirms since the last call.
func (l *ledger) gap() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	longest := max(l.longest, time.Since(l.last))
	l.longest = 0
	return longest.Round(time.Millisecond)
}

// awaitProgress waits until more messages are confirmed.
func (l *ledger) awaitProgress(t *testing.T) {
	t.Helper()
	l.mu.Lock()
	before := len(l.confirmed)
	l.mu.Unlock()
	if !l.await(func() bool { return len(l.confirmed) > before+100 }) {
		t.Fatal("timed out waiting for more confirms")
	}
}

// await waits until ok, which runs under l.mu, returns true. It returns false after testTimeout.
func (l *ledger) await(ok func() bool) bool {
	limit := time.NewTimer(testTimeout)
	defer limit.Stop()
	for {
		l.mu.Lock()
		done, changed := ok(), l.changed.Next()
		l.mu.Unlock()
		if done {
			return true
		}
		select {
		case <-changed:
		case <-limit.C:
			return false
		}
	}
}

func (l *ledger) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return fmt.Sprintf("confirmed %d, of these not consumed %d, repeated %d, of these late first attempts %d, "+
		"unmarked %d%s", len(l.confirmed), l.missing, l.duplicates, l.late, len(l.unmarked),
		strings.Join(l.unmarked, ""))
}

// clients is a set of producers and consumers connected to all nodes.
type clients struct {
	ledger    *ledger
	rt        *weida.Runtime
	id        *weida.Identity
	urls      []string
	sending   atomic.Bool
	large     atomic.Bool    // some messages have largeBytes
	producing sync.WaitGroup // producers
	work      sync.WaitGroup // all other goroutines
	end       context.CancelFunc
}

func (t delivery) String() string {
	return fmt.Sprintf(" attempt %d at %s by %s", t.attempt, t.at.Format("15:04:05.000"), t.from)
}

// newClients starts the producers and one consumer per node. They dial from socket.
func newClients(
	t *testing.T,
	l *ledger,
	nodes []*clusterNode,
	queue string,
	producers int,
	socket net.PacketConn,
) *clients {
	t.Helper()
	return newPipelineClients(t, l, nodes, queue, queue, producers, socket)
}

// newPipelineClients is like newClients but produces to one queue and consumes from another.
func newPipelineClients(
	t *testing.T,
	l *ledger,
	nodes []*clusterNode,
	into, outOf string,
	producers int,
	socket net.PacketConn,
) *clients {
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
	c := &clients{ledger: l, rt: rt, id: id}
	for _, n := range nodes {
		c.urls = append(c.urls, n.url(into))
	}
	ctx, end := context.WithCancel(context.Background())
	c.end = end
	c.sending.Store(true)
	requester := rt.Requester(weida.ClientTLS{Identity: id})
	c.dial(ctx, requester.Connect)
	for range producers {
		c.producing.Go(func() { c.produce(ctx, requester) })
	}
	for _, n := range nodes {
		c.work.Go(func() { c.consume(ctx, n.url(outOf)) })
	}
	return c
}

// dial connects to all nodes concurrently, retrying each until it succeeds.
func (c *clients) dial(ctx context.Context, connect func(context.Context, string) error) {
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
)

// produce sends messages one at a time, retrying each until it is confirmed.
func (c *clients) produce(ctx context.Context, r *weida.Requester) {
	for c.sending.Load() && ctx.Err() == nil {
		body := make([]byte, 256)
		if c.large.Load() && mathrand.IntN(largeEvery) == 0 {
			body = make([]byte, largeBytes)
		}
		id := make([]byte, 32)
		_, _ = rand.Read(id) // it never fails
		for ctx.Err() == nil && !c.request(ctx, r, string(id), body) {
		}
	}
}

func (c *clients) request(ctx context.Context, r *weida.Requester, id string, body []byte) bool {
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
	c.ledger.confirm(id)
	return true
}

// consume consumes through one node. It settles each large message only when the next large one
// arrives, which forces compaction to move it.
func (c *clients) consume(ctx context.Context, url string) {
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
		c.ledger.deliver(id, in.Meta().DeliveryAttempt, url)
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

// finish stops the producers, waits until all confirmed messages are consumed, and checks the
// ledger.
func (c *clients) finish(t *testing.T) {
	t.Helper()
	c.sending.Store(false)
	late := time.AfterFunc(testTimeout, c.end)
	c.producing.Wait() // each waits for its last confirm
	late.Stop()
	consumed := c.ledger.await(func() bool { return c.ledger.missing == 0 })
	c.end()
	if err := c.rt.Shutdown(); err != nil && !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	c.work.Wait()
	t.Log("at the end:", c.ledger)
	if !consumed || len(c.ledger.unmarked) > 0 || len(c.ledger.confirmed) == 0 {
		t.Errorf("%v: want some confirmed, all consumed and each redelivery marked", c.ledger)
	}
}

// nodeExcept returns a node that is not in excluded.
func nodeExcept(nodes []*clusterNode, excluded ...*clusterNode) *clusterNode {
	return nodes[slices.IndexFunc(nodes, func(n *clusterNode) bool { return !slices.Contains(excluded, n) })]
}
