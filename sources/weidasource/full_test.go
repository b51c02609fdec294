package weidasource

import (
	"crypto/rand"
	"errors"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/format/uplink"
	"github.com/weir-agent/weir/internal/test/relay"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/weidasink"
	"github.com/weir-agent/weir/weida"
)

// The hub fills in the middle of a batch. With large records it stays only nearly full.
func TestARefusedEdgeSendsLittleUntilTheHubHasRoom(t *testing.T) {
	const capacity = 2 << 20
	for _, size := range []int{1000, 200_000, 700_000} {
		hub := startHub(t, Options{Anybody: true})
		must(0, hub.log.SetLimits(capacity, 0))
		near := must(net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)}))
		defer near.Close()
		var link relay.Link
		server := must(weida.ParseAddress(hub.URLs()[0])).Authority()
		go link.UDP(near, server)
		edge := newEdge(t, weidasink.Options{URL: strings.Replace(hub.URLs()[0], server, near.LocalAddr().String(), 1)})
		var payloads []string
		for range 3 << 20 / size {
			noise := make([]byte, size)
			must(rand.Read(noise[1:]))
			payloads = append(payloads, string(noise))
		}
		all := acked(1, payloads...)

		waiting := all
		attempt := func() (delivered int) {
			out := edge.Deliver(t.Context(), sinks.Batch{Records: waiting})
			delivered = slices.IndexFunc(out, func(o sinks.Outcome) bool { return o.Verdict != sinks.Delivered })
			if delivered < 0 || out[delivered].Verdict != sinks.Retry {
				t.Fatalf("records of %d bytes: the last is %+v at a full hub", size, out[len(out)-1])
			}
			waiting = waiting[delivered:]
			return delivered
		}
		// A log that has refused records may find more room when it trims a sealed segment, and the edge then learns
		// which records the hub has stored. The attempts that count are those that move no record.
		attempt()
		for hasMoved := true; hasMoved; {
			link.Sent.Store(0)
			used, delivered := hub.log.UsedBytes(), 0
			for range 5 {
				delivered += attempt()
			}
			hasMoved = delivered > 0 || hub.log.UsedBytes() != used
		}
		if sent := link.Sent.Load(); sent > 150_000 {
			t.Errorf("records of %d bytes: five attempts took %d bytes", size, sent)
		}

		must(0, hub.log.SetLimits(8*capacity, 0))
		before := hub.Stats().Stored
		deliver(t, edge, waiting)
		if batches := hub.Stats().Stored - before; batches > 8 {
			t.Errorf("records of %d bytes: the rest took %d batches", size, batches)
		}
		wantSame(t, hub.records(), all)
	}
}

func TestAHubStatesItsRoom(t *testing.T) {
	const capacity = 2 << 20
	hub := startHub(t, Options{Anybody: true})
	must(0, hub.log.SetLimits(capacity, 0))
	rt := must(weida.NewRuntime(weida.Options{}))
	defer rt.Shutdown()
	requester := rt.Requester(weida.ClientTLS{Identity: must(weida.GenerateIdentity())})
	must(0, requester.Connect(t.Context(), hub.URLs()[0]))
	inquire := func() (*weida.IncomingTransfer, error) {
		header, body := new(uplink.Codec).Encode(nil)
		header.Inquiry = 1000
		mark := []weida.Extension{{Key: uplink.BatchExtension, Value: header.String()}}
		return requester.Request(t.Context(), weida.Meta{Extensions: mark}, body)
	}
	stated := func() uplink.Room {
		confirm := must(inquire())
		defer confirm.Close()
		text, _ := confirm.Meta().Extension(uplink.RoomExtension)
		room, _ := uplink.ParseRoom(text)
		return room
	}

	empty := stated()
	const records, size = 500, 1000
	edge := newEdge(t, weidasink.Options{URL: hub.URLs()[0]})
	deliver(t, edge, acked(1, slices.Repeat([]string{strings.Repeat("x", size)}, records)...))
	taken := empty.Bytes - stated().Bytes
	if empty.Bytes < capacity/2 || taken < records*size || taken > records*(size+empty.PerRecord) {
		t.Errorf("the room was %+v, and the records took %d bytes of it", empty, taken)
	}

	hub.full.Store(true)
	_, err := inquire()
	if reply, ok := errors.AsType[*weida.ReplyError](err); !ok || reply.Room != weida.Some(uint64(0)) {
		t.Errorf("got %v, want a refusal that states no room", err)
	}
}
