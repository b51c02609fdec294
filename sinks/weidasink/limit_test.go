package weidasink

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/format/uplink"
	"github.com/weir-agent/weir/internal/test/simnet"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/sinktest"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/weida"
	queues "github.com/weir-agent/weir/weida/broker"
	"github.com/weir-agent/weir/weida/broker/wabstore"
	"github.com/weir-agent/weir/weida/queue"
)

func checked[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// simulation is a network in virtual time, with brokers and one sink.
type simulation struct {
	*testing.T
	network *simnet.Network
	socket  *narrow // the sink's
	edges   byte
	drain   drain.Options // of each edge
	spreads bool          // Options.SpreadOrdered
}

func simulate(t *testing.T, test func(s *simulation)) {
	synctest.Test(t, func(t *testing.T) {
		s := &simulation{T: t, network: simnet.New(1, simnet.Conditions{Delay: 10 * time.Millisecond})}
		s.socket = s.newSocket()
		test(s)
	})
}

func (s *simulation) newSocket() *narrow {
	return (&narrow{network: s.network, payload: 1500, perSecond: 1 << 30}).move()
}

// run calls f in the background until the test ends.
func (s *simulation) run(f func(context.Context) error) {
	var running sync.WaitGroup
	running.Go(func() { _ = f(s.Context()) })
	s.Cleanup(running.Wait)
}

func (s *simulation) runtime(o weida.Options) *weida.Runtime {
	rt := checked(weida.NewRuntime(o))
	s.Cleanup(func() { _ = rt.Shutdown() })
	return rt
}

// queue starts a broker, and returns its URL.
func (s *simulation) queue(maxBytes int, maxDiskBytes int64) string {
	return s.queueAt(1, maxBytes, maxDiskBytes)[0]
}

// queueAt is like queue for a broker with several addresses, as the nodes of a cluster are.
func (s *simulation) queueAt(addresses, maxBytes int, maxDiskBytes int64) (urls []string) {
	log := wab.Options{FS: vfstest.NewDisk(), SegmentBytes: 128 << 10, MaxBytes: maxDiskBytes}
	store := checked(wabstore.Open("", wabstore.Options{Log: log, SlackBytes: 1}))
	s.Cleanup(func() { _ = store.Close() })
	l := s.runtime(weida.Options{
		Capabilities: []uint64{queues.BatchCapability, queues.OrderedBatchCapability},
		Offered:      weida.Guarantees{Acknowledgement: weida.AckStored, Durability: weida.Flushed},
	}).Listener()
	q := queues.QueueOptions{Path: path, Store: store, Config: queues.Config{Bytes: maxBytes}}
	s.run(checked(queues.New(l, queues.Options{Queues: []queues.QueueOptions{q}})).Serve)
	key := checked(weida.GenerateIdentity())
	for range addresses {
		urls = append(urls, checked(l.BindPacketConn(s.network.Listen(), weida.ServerTLS{Identity: key})).URL(path))
	}
	return urls
}

func (s *simulation) sink(urls ...string) *Sink {
	sink := checked(newSink(Options{URL: strings.Join(urls, ","), SpreadOrdered: s.spreads}, s.socket))
	s.Cleanup(func() { _ = sink.Close() })
	return sink
}

// edge drains a backlog of incompressible records to url, and returns them. Their sizes repeat.
func (s *simulation) edge(url string, backlogBytes int, sizes []int) map[string]bool {
	disk := vfstest.NewDisk()
	log := checked(wab.Open("", wab.Options{FS: disk, SegmentBytes: 256 << 10}))
	s.Cleanup(func() { _ = log.Close() })
	acked := map[string]bool{}
	var payloads [][]byte
	s.edges++
	for random := rand.NewChaCha8([32]byte{s.edges}); backlogBytes > 0; {
		payload := make([]byte, sizes[len(payloads)%len(sizes)])
		backlogBytes -= checked(random.Read(payload))
		payloads = append(payloads, payload)
		acked[string(payload)] = true
	}
	ticket := checked(log.Shards()[0].Append(record.Durable, payloads...))
	checked(0, ticket.Wait())
	dead := checked(deadletter.Open(vfstest.NewDisk(), deadletter.Options{}))
	s.Cleanup(func() { _ = dead.Close() })
	s.run(checked(drain.New(log.Shards(), s.sink(url), dead, s.drain)).Run)
	return acked
}

func TestAnEdgeWaitsQuietlyAtAFullQueue(t *testing.T) {
	testtier.Extended(t)
	const capacity, ample = 1 << 20, 1 << 30
	for limit, open := range map[string]func(*simulation) string{
		"max_bytes":      func(s *simulation) string { return s.queue(capacity, ample) },
		"max_disk_bytes": func(s *simulation) string { return s.queue(ample, 2*capacity) },
	} {
		for _, sizes := range [][]int{{1000}, {100_000}, {200, 60_000, 3000}} {
			t.Run(fmt.Sprint(limit, sizes), func(t *testing.T) {
				simulate(t, func(s *simulation) {
					url := open(s)
					missing := s.edge(url, 2*capacity, sizes)
					time.Sleep(time.Minute)
					s.socket.sent.Store(0)
					time.Sleep(2 * time.Minute)
					daily := s.socket.sent.Load() * 30 * 24 / 1e6
					s.Logf("the edge uploads %d MB a day", daily)
					if daily > 200 {
						s.Error("want at most 200")
					}
					s.wantConsumed(url, missing, 0)
				})
			})
		}
	}
}

// A backlog meets a queue that stays full, because its consumer is slower.
func TestEdgesUploadLittleMoreThanASlowQueueAccepts(t *testing.T) {
	testtier.Extended(t)
	for name, c := range map[string]struct {
		edges, addresses int
		sizes            []int
		pause            time.Duration // of the consumer, after each message
	}{
		"one edge":        {1, 1, []int{800}, 20 * time.Millisecond},
		"small records":   {1, 1, []int{300}, 10 * time.Millisecond},
		"mixed sizes":     {1, 1, []int{200, 900, 500, 9000}, 50 * time.Millisecond},
		"large records":   {1, 1, []int{30_000}, time.Second},
		"a fast consumer": {1, 1, []int{800}, 4 * time.Millisecond},
		"a slow consumer": {1, 1, []int{3000}, 2 * time.Second},
		"five edges":      {5, 1, []int{800}, 20 * time.Millisecond},
		"three addresses": {1, 3, []int{800}, 20 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(s *simulation) {
				const capacity, backlog = 256 << 10, 3 << 20
				urls := s.queueAt(c.addresses, capacity, 0)
				var sockets []*narrow
				for range c.edges {
					s.socket = s.newSocket()
					sockets = append(sockets, s.socket)
					s.edge(strings.Join(urls, ","), backlog/c.edges, c.sizes)
				}
				consumed := s.consume(urls[0], c.pause)
				uploaded := func() (n int64) {
					for _, socket := range sockets {
						n += socket.sent.Load()
					}
					return n
				}
				time.Sleep(5 * time.Second)
				uploadedBefore, consumedBefore := uploaded(), consumed.Load()
				period := time.Duration(0)
				const longest = 8 * time.Minute // so that the slowest consumer takes enough messages for a steady ratio
				for ; consumed.Load() < backlog/2 && period < longest; period += time.Second {
					time.Sleep(time.Second)
				}
				bytes := float64(consumed.Load() - consumedBefore)
				ratio := float64(uploaded()-uploadedBefore) / bytes
				s.Logf("%.2f times the %.0f bytes of %v", ratio, bytes, period)
				if ratio > 1.5 {
					s.Error("want at most 1.5 times")
				}
				if least := 0.9 * float64(period/c.pause) * float64(slices.Min(c.sizes)); bytes < least {
					s.Errorf("want the consumer kept busy, with at least %.0f bytes", least)
				}
			})
		})
	}
}

// consume takes the messages of a queue until the test ends, and counts their bytes.
func (s *simulation) consume(url string, pause time.Duration) *atomic.Int64 {
	o := queue.ConsumerOptions{Runtime: s.runtime(weida.Options{DialFrom: s.network.Listen()})}
	consumer := checked(queue.DialConsumer(s.Context(), o, url))
	var bytes atomic.Int64
	s.run(func(ctx context.Context) error {
		defer consumer.Close()
		for m, err := range consumer.Messages(ctx) {
			if err != nil {
				return err
			}
			bytes.Add(int64(len(m.Body)))
			m.Ack()
			time.Sleep(pause)
		}
		return nil
	})
	return &bytes
}

func TestEveryRecordReachesASlowQueue(t *testing.T) {
	testtier.Extended(t)
	simulate(t, func(s *simulation) {
		const backlog = 1 << 20
		url := s.queue(backlog/4, 0)
		s.wantConsumed(url, s.edge(url, backlog, []int{200, 900, 500, 9000}), 2*time.Minute)
	})
}

// wantConsumed takes a message every two seconds for slowFor. Then all others must arrive soon.
func (s *simulation) wantConsumed(url string, missing map[string]bool, slowFor time.Duration) {
	began := time.Now()
	ctx, cancel := context.WithTimeout(s.Context(), slowFor+15*time.Second)
	defer cancel()
	o := queue.ConsumerOptions{Runtime: s.runtime(weida.Options{DialFrom: s.network.Listen()})}
	consumer := checked(queue.DialConsumer(ctx, o, url))
	defer consumer.Close()
	for m, err := range consumer.Messages(ctx) {
		delete(missing, string(checked(m, err).Body))
		m.Ack()
		if time.Since(began) < slowFor {
			time.Sleep(2 * time.Second)
		}
		if len(missing) == 0 {
			return
		}
	}
	s.Errorf("%d records have not arrived", len(missing))
}

func TestARecordThatNeverFitsBlocksNoOther(t *testing.T) {
	simulate(t, func(s *simulation) {
		url := s.queue(50_000, 0)
		missing := s.edge(url, 250_000, []int{100_000, 100, 5000})
		maps.DeleteFunc(missing, func(payload string, _ bool) bool { return len(payload) > 50_000 })
		s.wantConsumed(url, missing, 0)
	})
}

func TestNoSmallBatchFollowsAFailedOne(t *testing.T) {
	for _, final := range []bool{false, true} {
		b := newBroker(t, brokerOptions{
			runtime: weida.Options{Capabilities: []uint64{uplink.TakesRequests, uplink.TakesOrdered}},
			handler: func(n int, r *weida.IncomingRequest, _ []byte) {
				if n == 0 {
					_ = r.Refuse(uplink.CodeLater, "full")
					return
				}
				mark := []weida.Extension{{Key: uplink.BatchExtension}}
				confirm := weida.Meta{Achieved: weida.Some(weida.LevelStored), Extensions: mark}
				var refused uplink.Refusals
				if isInquiry := n == 1; !isInquiry {
					refused.Add(0, final, "no")
				}
				_ = r.Respond(t.Context(), confirm, refused.Encode())
			},
		})
		sink := sinktest.Open(t, New, Options{URL: b.url(), SilenceTimeout: long, ConnectTimeout: long, Timeout: long})
		batch := sinktest.BatchOf(strings.Repeat("a", 1000), strings.Repeat("b", 1000))
		batch.KeepOrder = true
		sink.Deliver(t.Context(), batch)
		later := sink.Deliver(t.Context(), batch)[1]
		if later.Verdict != sinks.Retry || !later.Unsent || len(b.all()) != 3 {
			t.Errorf("final %t: after %d requests, the second record is %+v", final, len(b.all()), later)
		}
	}
}

func TestInOrderNoRecordFollowsOneThatIsTooLarge(t *testing.T) {
	simulate(t, func(s *simulation) {
		sink := checked(newSink(Options{URL: s.queue(1<<20, 0), MaxRecordBytes: 2000}, s.socket))
		defer sink.Close()
		batch := sinktest.BatchOf("before", strings.Repeat("x", 3000), "after")
		batch.KeepOrder = true
		out := sink.Deliver(s.Context(), batch)
		if out[0].Verdict != sinks.Delivered || out[1].Verdict != sinks.Reject || !out[2].Unsent {
			s.Errorf("got %+v", out)
		}
	})
}
