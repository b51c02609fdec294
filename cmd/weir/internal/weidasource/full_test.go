package weidasource

import (
	"crypto/rand"
	"net"
	"slices"
	"strings"
	"testing"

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
		for attempt()+attempt() > 0 { // the edge learns which records the hub has stored
		}
		link.Sent.Store(0)
		for range 5 {
			attempt()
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
