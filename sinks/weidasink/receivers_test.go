package weidasink

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/format/uplink"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/sinktest"
	"github.com/weir-agent/weir/weida"
)

// hub is a receiver whose answers a test sets. Like a hub of 1.5.0, it states no room, unless it is "out of room".
type hub struct {
	url              string
	runtime          *weida.Runtime
	fault            atomic.Value // a string
	uploaded, stored atomic.Int64 // bytes of requests, and records
	needsOrder       atomic.Bool
	// A hub that answers questions delivers each batch after lag, unless its sink is stuck.
	answersQuestions, isStuck   atomic.Bool
	lag, undelivered, questions atomic.Int64
	socket                      *hubSocket
	listener                    *weida.Listener
	key                         *weida.Identity
}

// hubSocket counts the bytes in both directions, and can drop all packets or limit the rate at which they arrive.
type hubSocket struct {
	net.PacketConn
	bytes, perSecond atomic.Int64
	isCut            atomic.Bool
}

func (c *hubSocket) ReadFrom(p []byte) (int, net.Addr, error) {
	for {
		n, from, err := c.PacketConn.ReadFrom(p)
		c.bytes.Add(int64(n))
		if rate := c.perSecond.Load(); rate > 0 {
			time.Sleep(time.Duration(n) * time.Second / time.Duration(rate))
		}
		if err != nil || !c.isCut.Load() {
			return n, from, err
		}
	}
}

func (c *hubSocket) WriteTo(p []byte, to net.Addr) (int, error) {
	if c.isCut.Load() {
		return len(p), nil
	}
	c.bytes.Add(int64(len(p)))
	return c.PacketConn.WriteTo(p, to)
}

func (s *simulation) hub() *hub { return s.hubTrusting(nil) }

func (s *simulation) hubTrusting(edges *weida.Trust) *hub {
	h := &hub{runtime: s.runtime(weida.Options{
		Capabilities: []uint64{uplink.TakesRequests, uplink.TakesOrdered},
		Offered:      weida.Guarantees{Acknowledgement: weida.AckStored, Durability: weida.Flushed},
	})}
	h.fault.Store("")
	l := h.runtime.Listener()
	replier := checked(l.Replier(path))
	s.run(func(ctx context.Context) error {
		for {
			in, err := replier.Accept(ctx)
			if err != nil {
				return err
			}
			go h.answer(in)
		}
	})
	h.listener = l
	h.key = checked(weida.GenerateIdentity())
	h.socket = &hubSocket{PacketConn: s.network.Listen()}
	h.url = checked(l.BindPacketConn(h.socket, weida.ServerTLS{Identity: h.key, ClientTrust: edges})).URL(path)
	return h
}

func (h *hub) answer(in *weida.IncomingRequest) {
	defer in.Close()
	body, _ := in.Body().Collect(uplink.MaxBytes) // the sink may have gone
	h.uploaded.Add(int64(len(body)))
	text, _ := in.Meta().Extension(uplink.BatchExtension)
	header := checked(uplink.ParseHeader(text))
	fault := h.fault.Load()
	if fault == "takes only empty batches" && header.Records+header.Inquiry > 0 {
		fault = "out of room"
	}
	switch fault {
	case "full":
		in.Fail(&weida.ReplyError{Code: uplink.CodeLater, Message: "the log is full"})
	case "out of room":
		in.Fail(&weida.ReplyError{Code: uplink.CodeLater, Message: "the log is full", Room: weida.Some[uint64](0)})
	case "broken":
		in.Fail(&weida.ReplyError{Code: weida.CodeInternal})
	case "hung":
		<-in.Canceled()
	default:
		records := int64(header.Records)
		h.stored.Add(records)
		mark := []weida.Extension{{Key: uplink.BatchExtension, Value: uplink.Share(0, h.needsOrder.Load())}}
		if h.answersQuestions.Load() {
			mark = h.deliverAndAnswer(in, records)
		}
		_ = in.Respond(in.Context(), weida.Meta{Achieved: weida.Some(weida.LevelStored), Extensions: mark}, nil)
	}
}

// linkSince returns when the hub's only link began.
func (h *hub) linkSince() time.Time { return h.runtime.Connections()[0].Since }

func noise(records, bytes int) sinks.Batch {
	random := rand.NewChaCha8([32]byte{})
	payloads := make([]string, records)
	for i := range payloads {
		payload := make([]byte, bytes)
		checked(random.Read(payload))
		payloads[i] = string(payload)
	}
	return sinktest.BatchOf(payloads...)
}

func allDelivered(out []sinks.Outcome) bool {
	return !slices.ContainsFunc(out, func(o sinks.Outcome) bool { return o.Verdict != sinks.Delivered })
}

// connected returns a sink that has a link to each address.
func (s *simulation) connected(urls ...string) *Sink {
	sink := s.sink(urls...)
	checked(0, sink.connect(s.Context()))
	time.Sleep(time.Second)
	return sink
}

func TestAFaultyReceiverCostsTheHealthyOneNothing(t *testing.T) {
	for fault, mostFailures := range map[string]int{"full": 0, "broken": 0, "hung": 3} {
		t.Run(fault, func(t *testing.T) {
			simulate(t, func(s *simulation) {
				faulty, healthy := s.hub(), s.hub()
				faulty.fault.Store(fault)
				sink := s.connected(faulty.url, healthy.url)
				since := healthy.linkSince()
				batch, failures := noise(10, 500), 0
				for range 200 {
					if !allDelivered(sink.Deliver(s.Context(), batch)) {
						failures++
					}
					time.Sleep(300 * time.Millisecond)
				}
				if failures > mostFailures || faulty.uploaded.Load() > healthy.uploaded.Load()/10 {
					s.Errorf("%d calls failed; %d bytes went to the faulty hub, and %d to the healthy one", failures,
						faulty.uploaded.Load(), healthy.uploaded.Load())
				}
				if !healthy.linkSince().Equal(since) {
					s.Error("the link to the healthy hub was replaced")
				}

				faulty.fault.Store("")
				time.Sleep(5 * time.Minute)
				for range 20 {
					sink.Deliver(s.Context(), batch)
				}
				if n := faulty.stored.Load(); n < 80 {
					s.Errorf("the hub has recovered, but got only %d of 200 records", n)
				}
			})
		})
	}
}

func TestWhatAQueueRefusesGoesToAnotherWithinTheCall(t *testing.T) {
	for _, keepOrder := range []bool{false, true} {
		simulate(t, func(s *simulation) {
			small, large := s.queue(3*1400, 0), s.queue(1<<20, 0)
			sink := s.connected(small, large)
			sink.receivers.mu.Lock()
			sink.receivers.home.current = sink.receivers.byURL[small]
			sink.receivers.mu.Unlock()
			lines := make(logLines, 100)
			sink.Abilities().LogTo(slog.New(slog.NewTextHandler(lines, nil)))
			var payloads []string
			for _, letter := range "abcdefgh" {
				payloads = append(payloads, strings.Repeat(string(letter), 1000))
			}
			batch := sinktest.BatchOf(payloads...)
			batch.KeepOrder = keepOrder
			if out := sink.Deliver(s.Context(), batch); !allDelivered(out) {
				s.Errorf("got %+v", out)
			}
			first, second := s.contents(small), s.contents(large)
			if len(first) != 3000 || first+second != strings.Join(payloads, "") {
				s.Errorf("the queues have %d and %d bytes, or not in order", len(first), len(second))
			}
			wantLines := 1
			if keepOrder {
				wantLines++ // about the new home
			}
			if len(lines) != wantLines || !strings.Contains(<-lines, small) {
				s.Errorf("want %d log lines, of which the first names the full queue", wantLines)
			}
		})
	}
}

func TestALinkIsReplacedWhileNoReceiverTakesRecords(t *testing.T) {
	for _, fault := range []string{"full", "broken", "hung"} {
		t.Run(fault, func(t *testing.T) {
			simulate(t, func(s *simulation) {
				h := s.hub()
				h.fault.Store(fault)
				sink := s.connected(h.url)
				since := h.linkSince()
				for range replaceAfter + 1 {
					if allDelivered(sink.Deliver(s.Context(), noise(1, 10))) {
						s.Fatal("a refused record counts as delivered")
					}
					time.Sleep(time.Second)
				}
				if !h.linkSince().After(since) {
					s.Error("the link was kept, so another server of that address is never reached")
				}
			})
		})
	}
}

func TestAQueueStatesItsRoom(t *testing.T) {
	simulate(t, func(s *simulation) {
		const capacity = 100_000
		sink := s.connected(s.queue(capacity, 0))
		link := checked(sink.links(s.Context()))[0]
		ask := func(r request) (*weida.IncomingMeta, uplink.Refusals, error) {
			meta, body := sink.encode(link, r)
			t, reply, err := sink.openOn(s.Context(), link, meta)
			checked(0, err)
			checked(0, t.SendAll(body))
			return readConfirm(reply, len(r.records))
		}
		records := make([]uplink.Record, 100)
		for i := range records {
			records[i] = uplink.Record{Head: new(uplink.Head), Payload: fmt.Appendf(nil, "%1000d", i)}
		}
		confirm, _, err := ask(request{records: records[:1], isInquiry: true})
		room := roomOf(checked(confirm, err))
		fitting := room.Bytes / (1000 + room.PerRecord)
		left := capacity - fitting*(1000+room.PerRecord)

		confirm, refused, err := ask(request{records: records})
		if got := roomOf(checked(confirm, err)); refused[0].First != fitting || got.Bytes != left {
			s.Errorf("after %+v: refused %+v, and stated %+v", room, refused, got)
		}
		_, _, err = ask(request{records: records[:1], isInquiry: true})
		if reply, ok := errors.AsType[*weida.ReplyError](err); !ok || reply.Room != weida.Some(uint64(left)) {
			s.Errorf("got %#v, want a refusal with room for %d bytes", err, left)
		}
	})
}
