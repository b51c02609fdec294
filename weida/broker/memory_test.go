package broker_test

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/test/simnet"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/broker"
)

// withLinkMemory runs f on a broker whose links share 3 MiB, of which messages may take 2.
func withLinkMemory(t *testing.T, queueBytes int, f func(t *testing.T, w *fixture)) {
	synctest.Test(t, func(t *testing.T) {
		f(t, newFixtureWith(t, weida.Options{
			LinkMemory: 3 << 20, Limits: weida.Limits{ConnectionReceiveWindow: 256 << 10, MaxConcurrentUniStreams: 256},
		}, oneQueue("/q", broker.Config{Bytes: queueBytes})))
	})
}

// However its streams end, a link gets back what it paid for them.
func TestLinkMemoryIsGivenBack(t *testing.T) {
	testtier.Extended(t)
	withLinkMemory(t, 64<<20, func(t *testing.T, w *fixture) {
		p := w.producer("/q")
		time.Sleep(time.Second)
		began := time.Now()
		w.net.Set(simnet.Conditions{Delay: time.Millisecond, Loss: 0.02, Reorder: 0.1, HoldBack: 3 * time.Millisecond})
		body := strings.Repeat("x", 5000)
		malformed := weida.Meta{Extensions: []weida.Extension{{Key: broker.RecordIDExtension, Value: "short"}}}
		for range 200 {
			w.confirmed(p, body)
			if _, err := request(t, p, malformed, body); !errors.Is(err, weida.ErrRejected) {
				t.Fatal(err)
			}
			for _, finish := range []bool{true, false} {
				out, err := p.Open(t.Context(), weida.Meta{})
				must(t, err)
				if finish {
					must(t, out.SendAll([]byte(body)))
				} else {
					_, _ = out.Write([]byte(body))
					out.Cancel()
				}
			}
		}
		w.net.Set(simnet.Conditions{})
		time.Sleep(time.Second) // fake time
		for size, want := range map[int]error{2<<20 - 16<<10: nil, 2 << 20: weida.ErrRejected} {
			_, err := request(t, p, weida.Meta{ContentLen: uint64(size)}, strings.Repeat("x", size))
			if !errors.Is(err, want) {
				t.Errorf("a message of %d bytes: got %v, want %v", size, err, want)
			}
		}
		if links := w.rt.Connections(); len(links) != 1 || !links[0].Since.Before(began) {
			t.Errorf("the link was replaced: %+v", links)
		}
	})
}

// A producer that a full queue blocks keeps its link and its messages.
func TestBlockedProducerStaysWithinLinkMemory(t *testing.T) {
	testtier.Extended(t)
	withLinkMemory(t, 64<<10, func(t *testing.T, w *fixture) {
		p := w.runtime(weida.Options{}).Pusher(weida.ClientTLS{})
		must(t, p.Connect(t.Context(), w.url+"/q"))
		const messages = 1500
		time.AfterFunc(time.Minute, func() {
			s := w.consumer(weida.Options{}, "/q", "", messages)
			for range messages {
				_, in := next(t, s)
				settle(in)
			}
		})
		for range messages {
			must(t, p.Send(t.Context(), weida.Meta{ContentLen: 3000}, make([]byte, 3000)))
		}
		time.Sleep(2 * time.Minute)
		if st, _ := w.b.Stats("/q"); st.Settled != messages {
			t.Errorf("got %+v, want %d settled", st, messages)
		}
	})
}

// Bodies that never end lose their links when another needs the memory.
func TestStalledBodiesMakeRoom(t *testing.T) {
	withLinkMemory(t, 64<<20, func(t *testing.T, w *fixture) {
		for range 3 {
			out, _, err := w.producer("/q").OpenBi(t.Context(), weida.Meta{})
			must(t, err)
			_, err = out.Write(make([]byte, 500<<10))
			must(t, err)
		}
		time.Sleep(3 * time.Second)
		w.confirmed(w.producer("/q"), strings.Repeat("x", 1<<20))
	})
}
