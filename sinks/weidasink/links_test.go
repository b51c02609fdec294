package weidasink

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/test/simnet"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/weida"
	queues "github.com/weir-agent/weir/weida/broker"
	"github.com/weir-agent/weir/weida/broker/wabstore"
)

var (
	links   = flag.Int("links", 8, "number of links that TestDrawnLinks draws")
	largest = flag.Int("largest", 1<<20, "size of the large record on every fourth link, up to 16 MiB")
)

// narrow is a socket behind a path with an MTU and a bandwidth, which apply to what it sends. Its address
// can change, as behind a NAT.
type narrow struct {
	network            *simnet.Network
	payload, perSecond int // bytes
	sent               atomic.Int64
	conn               atomic.Pointer[simnet.Conn]

	mu   sync.Mutex
	free time.Time // when the path has sent what it has queued
}

func (c *narrow) move() *narrow {
	if old := c.conn.Swap(c.network.Listen()); old != nil {
		_ = old.Close()
	}
	return c
}

func (c *narrow) WriteTo(p []byte, to net.Addr) (int, error) {
	c.sent.Add(int64(len(p)))
	c.mu.Lock()
	defer c.mu.Unlock()
	if queued := max(0, time.Until(c.free)); len(p) <= c.payload && queued < time.Second {
		queued += time.Duration(len(p)) * time.Second / time.Duration(c.perSecond)
		c.free = time.Now().Add(queued)
		packet := bytes.Clone(p)
		time.AfterFunc(queued, func() { _, _ = c.conn.Load().WriteTo(packet, to) })
	}
	return len(p), nil
}

func (c *narrow) ReadFrom(p []byte) (int, net.Addr, error) {
	for {
		conn := c.conn.Load()
		if n, from, err := conn.ReadFrom(p); err == nil || conn == c.conn.Load() {
			return n, from, err
		}
	}
}

func (c *narrow) Close() error                      { return c.conn.Load().Close() }
func (c *narrow) LocalAddr() net.Addr               { return c.conn.Load().LocalAddr() }
func (c *narrow) SetDeadline(t time.Time) error     { return c.SetReadDeadline(t) }
func (c *narrow) SetReadDeadline(t time.Time) error { return c.conn.Load().SetReadDeadline(t) }
func (c *narrow) SetWriteDeadline(time.Time) error  { return nil }

// shrinking is a socket whose path can stop carrying large packets. Handshakes still pass, as their packets
// do on a real path, where only those of an established link have grown.
type shrinking struct {
	net.PacketConn
	shrunk atomic.Bool
}

func (c *shrinking) WriteTo(p []byte, to net.Addr) (int, error) {
	isHandshake := p[0]&0x80 != 0
	if c.shrunk.Load() && len(p) > 1000 && !isHandshake {
		return len(p), nil
	}
	return c.PacketConn.WriteTo(p, to)
}

// logLines receives one line for each write.
type logLines chan string

func (l logLines) Write(p []byte) (int, error) {
	l <- string(p)
	return len(p), nil
}

// The next attempt after a stall succeeds, so the drain reports no outage, and only the sink can tell the operator.
func TestStallIsLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		network := simnet.New(1, simnet.Conditions{Delay: 5 * time.Millisecond})
		id, err := weida.GenerateIdentity()
		must(err)
		server, err := weida.NewRuntime(weida.Options{
			Offered: weida.Guarantees{Acknowledgement: weida.AckStored, Durability: weida.Flushed},
		})
		must(err)
		defer func() { must(server.Shutdown()) }()
		l := server.Listener()
		replier, err := l.Replier(path)
		must(err)
		go new(broker).serve(replier, confirm(weida.LevelStored))
		binding, err := l.BindPacketConn(network.Listen(), weida.ServerTLS{Identity: id})
		must(err)
		socket := &shrinking{PacketConn: network.Listen()}
		sink, err := newSink(Options{URL: binding.URL(path)}, socket)
		must(err)
		defer func() { must(sink.Close()) }()
		lines := make(logLines, 100)
		sink.Abilities().LogTo(slog.New(slog.NewTextHandler(lines, nil)))
		deliver := func(size int) sinks.Outcome {
			payload := make([]byte, size)
			_, _ = rand.NewChaCha8([32]byte{}).Read(payload) // it always succeeds
			return sink.Deliver(t.Context(), sinks.Batch{Records: []record.Record{{Payload: payload}}})[0]
		}
		deliver(1)

		socket.shrunk.Store(true)
		if o := deliver(4000); o.Verdict != sinks.Retry {
			t.Fatalf("got %+v, want a retry", o)
		}
		synctest.Wait()
		if len(lines) != 1 {
			t.Fatalf("got %d log lines, want one", len(lines))
		}
		if line := <-lines; !strings.Contains(line, "level=WARN") || !strings.Contains(line, "MTU may have shrunk") {
			t.Errorf("got %q, want a warning with the likely cause", line)
		}
		socket.shrunk.Store(false)
		if o := deliver(4000); o.Verdict != sinks.Delivered {
			t.Errorf("got %+v on the new link", o)
		}
	})
}

// Over any link, from weir's log through a broker to a consumer, every acked record is processed, none is a
// dead letter, and little is resent.
func TestDrawnLinks(t *testing.T) {
	for seed := range uint64(testtier.Size(2, *links)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { synctest.Test(t, func(t *testing.T) { drawnLink(t, seed) }) })
	}
}

func drawnLink(t *testing.T, seed uint64) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	rng := rand.New(rand.NewPCG(seed, 0))
	upTo := func(d time.Duration) time.Duration { return time.Duration(rng.Int64N(int64(d))) }
	conditions := simnet.Conditions{
		Delay: upTo(1500 * time.Millisecond), Loss: rng.Float64() / 10, Reorder: rng.Float64() / 5,
		HoldBack: upTo(100 * time.Millisecond),
	}
	network := simnet.New(seed, conditions)
	perSecond, payload := 8000<<rng.IntN(10), []int{1232, 1252, 1472}[rng.IntN(3)]
	var sockets [2]*narrow // weir's and the consumer's
	for i := range sockets {
		sockets[i] = (&narrow{network: network, payload: payload, perSecond: perSecond}).move()
	}
	ctx, cancel := context.WithTimeout(t.Context(), 48*time.Hour)
	var work sync.WaitGroup
	var closers []func() error
	defer func() {
		cancel()
		work.Wait()
		for _, end := range closers {
			must(end())
		}
	}()

	id, err := weida.GenerateIdentity()
	must(err)
	server, err := weida.NewRuntime(weida.Options{
		LinkMemory: 96 << 20, Limits: weida.Limits{HandshakeTimeout: 20 * time.Second},
		Offered: weida.Guarantees{Acknowledgement: weida.AckStored, Durability: weida.Flushed},
	})
	must(err)
	store, err := wabstore.Open("", wabstore.Options{Log: wab.Options{FS: vfstest.NewDisk(), SegmentBytes: 256 << 10}})
	must(err)
	closers = append(closers, server.Shutdown, store.Close)
	l := server.Listener()
	b, err := queues.New(l, queues.Options{Queues: []queues.QueueOptions{
		{Path: path, Store: store, Config: queues.Config{Bytes: 1 << 30, MaxAttempts: 5}, DeadLetter: "/dead"},
		{Path: "/dead"},
	}})
	must(err)
	binding, err := l.BindPacketConn(network.Listen(), weida.ServerTLS{Identity: id})
	must(err)
	work.Go(func() { _ = b.Serve(ctx) })

	log, err := wab.Open("", wab.Options{FS: vfstest.NewDisk(), SegmentBytes: 256 << 10})
	must(err)
	dead, err := deadletter.Open(vfstest.NewDisk(), deadletter.Options{})
	must(err)
	sink, err := newSink(Options{URL: binding.URL(path)}, sockets[0])
	must(err)
	d, err := drain.New(log.Shards(), sink, dead, drain.Options{})
	must(err)
	client, err := weida.NewRuntime(weida.Options{DialFrom: sockets[1]})
	must(err)
	closers = append(closers, sink.Close, client.Shutdown, log.Close, dead.Close)
	work.Go(func() { _ = d.Run(ctx) })

	consumer := client.Subscriber(weida.ClientTLS{})
	must(consumer.Subscribe(""))
	events := consumer.Events()
	for consumer.Connect(ctx, binding.URL(path)) != nil {
		must(ctx.Err())
	}
	work.Go(func() {
		for _, err := events.Next(ctx); err == nil; _, err = events.Next(ctx) {
			_ = consumer.Grant("", 1<<30) // each link needs credit
		}
	})
	stalls := []time.Duration{upTo(3 * time.Second), upTo(10 * time.Second), upTo(30 * time.Second)}
	moves := []time.Duration{upTo(time.Minute), upTo(time.Minute), upTo(time.Minute), upTo(time.Minute)}
	work.Go(func() {
		for _, stall := range stalls {
			time.Sleep(5 * time.Second)
			network.Set(simnet.Conditions{Cut: true})
			time.Sleep(stall)
			network.Set(conditions)
		}
	})
	work.Go(func() {
		for i, pause := range moves {
			time.Sleep(pause)
			sockets[i%2].move()
		}
	})

	records, total := make([][]byte, 40), 0
	for i := range records {
		size := 1 + rng.IntN(1<<rng.IntN(17))
		if i == 10 && seed%4 == 0 {
			size = *largest
		}
		records[i], total = bytes.Repeat([]byte{byte(i)}, size), total+size
	}
	work.Go(func() {
		for _, r := range records {
			ticket, err := log.Shards()[0].Append(record.Durable, r)
			if err := errors.Join(err, ticket.Wait()); err != nil {
				t.Error(err)
			}
			time.Sleep(time.Second)
		}
	})
	began, seen := time.Now(), map[byte]bool{}
	for len(seen) < len(records) {
		in, err := consumer.Recv(ctx)
		if err != nil {
			st, _ := b.Stats(path)
			t.Fatalf("%d of %d processed: %v; %+v", len(seen), len(records), err, st)
		}
		if body, err := in.Collect(record.MaxBytes); err == nil {
			if seen[body[0]] = true; !bytes.Equal(body, records[body[0]]) {
				t.Errorf("record %d has changed", body[0])
			}
			in.Settle(len(body))
		}
	}
	// A record that weir had parked stays so until the broker's confirm has made its way back.
	for dead.Stats().Parked > 0 && ctx.Err() == nil {
		time.Sleep(time.Second)
	}
	st, _ := b.Stats(path)
	sent, took := int(sockets[0].sent.Load()), time.Since(began).Round(time.Second)
	t.Logf("%+v, %d B/s, stalls %v: %d bytes for %d in %v", conditions, perSecond, stalls, sent, total, took)
	// The constants cover handshakes, and keep-alives while the consumer catches up.
	if letters := dead.Stats().Letters + int64(st.DeadLettered); letters > 0 || st.Admitted != uint64(len(records)) ||
		sent > 4*total+300_000+150*int(took.Seconds()) {
		t.Errorf("%d dead letters; %d stored; %d bytes sent for %d", letters, st.Admitted, sent, total)
	}
}
