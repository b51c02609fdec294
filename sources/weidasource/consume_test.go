package weidasource

import (
	"bytes"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/weidasink"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/broker"
	"github.com/weir-agent/weir/weida/broker/wabstore"
)

// startBroker serves the queue /q from dir, with one attempt for each message, until stop is called.
func startBroker(t *testing.T, dir string) (b *broker.Broker, url string, stop func()) {
	rt := must(weida.NewRuntime(weida.Options{
		Capabilities: []uint64{broker.BatchCapability}, LinkMemory: 64 << 20,
		Offered: weida.Guarantees{Acknowledgement: weida.AckStored, Durability: weida.Flushed},
	}))
	l := rt.Listener()
	store := must(wabstore.Open(filepath.Join(dir, "q"), wabstore.Options{Log: wab.Options{SegmentBytes: 1 << 20}}))
	b = must(broker.New(l, broker.Options{
		PeerName: func(weida.PeerIdentity) string { return "named by the broker" },
		Queues: []broker.QueueOptions{
			{Path: "/q", Store: store, DeadLetter: "/dead", Config: broker.Config{MaxAttempts: 1, Bytes: 1 << 20}}, {Path: "/dead"},
		},
	}))
	url = must(l.BindQUIC("127.0.0.1:0", weida.ServerTLS{Identity: must(weida.GenerateIdentity())})).URL("/q")
	ctx, cancel := context.WithCancel(context.Background())
	var serving sync.WaitGroup
	serving.Go(func() { b.Serve(ctx) })
	stop = sync.OnceFunc(func() {
		cancel()
		rt.Shutdown()
		serving.Wait()
		store.Close()
	})
	t.Cleanup(stop)
	return b, url, stop
}

func messages(b *broker.Broker, path string) int {
	st, _ := b.Stats(path)
	return st.Messages
}

func TestAQueueKeepsOriginsAndIsSettledAfterTheSync(t *testing.T) {
	dir := t.TempDir()
	_, url, stop := startBroker(t, dir)
	records := acked(1, "a", "/v1/traces", "/v1/unrouted", "b")
	edge := newEdge(t, weidasink.Options{URL: url})
	deliver(t, edge, records[:2])
	deliver(t, edge, records)
	stop()
	b, url, _ := startBroker(t, dir)

	h := openHub(t, vfstest.NewDisk())
	h.full.Store(true)
	h.start(t, Options{URL: url})
	launchtest.Until(t, "two tries", func() bool { return strings.Count(h.said.String(), wab.ErrFull.Error()) >= 2 })
	if n := messages(b, "/q"); n != len(records) {
		t.Fatalf("the queue has %d messages while the hub is full", n)
	}
	h.full.Store(false)
	launchtest.Until(t, "an empty queue", func() bool { return messages(b, "/q") == 0 })
	wantSame(t, h.synced(t), slices.Delete(records, 2, 3))
	if n, fleet := messages(b, "/dead"), h.Fleet(); n != 1 || len(fleet) != 1 || fleet[0].Name != "named by the broker" {
		t.Errorf("%d dead letters, and the fleet %+v", n, fleet)
	}
}

// Nothing tells a second copy of such a message from the first, so the hub must not make one.
func TestMessagesWithoutIDsAreStoredOnce(t *testing.T) {
	for name, tc := range map[string]struct {
		sent []string
		room int64
	}{
		"beside a refused one":      {[]string{"a", "b", "", "c", "d"}, 100},
		"in a log that fills up":    {[]string{"a", "b", "c", "d"}, 2},
		"beside both kinds of stop": {[]string{"", "a", "b", "c", "", "d"}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			b, url, _ := startBroker(t, t.TempDir())
			rt := must(weida.NewRuntime(weida.Options{}))
			defer rt.Shutdown()
			queue := rt.Requester(weida.ClientTLS{})
			must(0, queue.Connect(t.Context(), url))
			for _, body := range tc.sent {
				must(must(queue.Request(t.Context(), weida.Meta{}, []byte(body))).Collect(0))
			}
			h := openHub(t, vfstest.NewDisk())
			h.room.Store(tc.room)
			h.full.Store(true)
			h.start(t, Options{URL: url})
			launchtest.Until(t, "an empty queue", func() bool {
				if strings.Contains(h.said.String(), wab.ErrFull.Error()) {
					h.full.Store(false)
				}
				return messages(b, "/q") == 0
			})
			var got []string
			for _, r := range h.synced(t) {
				got = append(got, string(r.Payload))
			}
			slices.Sort(got)
			if !slices.Equal(got, []string{"a", "b", "c", "d"}) {
				t.Errorf("the hub has %q", got)
			}
		})
	}
}

func TestOtherConsumersGetSingleMessagesWithTheirIDs(t *testing.T) {
	b, url, _ := startBroker(t, t.TempDir())
	wantBadBatchesRefused(t, url)
	records := acked(1, "a", strings.Repeat("too large for the queue", 50_000), "b")
	out := newEdge(t, weidasink.Options{URL: url, Topic: "t"}).Deliver(t.Context(), sinks.Batch{Records: records})
	if got := fmt.Sprint(out[0].Verdict, out[1].Verdict, out[2].Verdict, messages(b, "/q")); got != "delivered retry delivered 2" {
		t.Fatal(got)
	}
	rt := must(weida.NewRuntime(weida.Options{}))
	defer rt.Shutdown()
	sub := rt.Subscriber(weida.ClientTLS{})
	must(0, connect(t.Context(), sub, url))
	for _, want := range slices.Delete(records, 1, 2) {
		m := must(sub.Recv(t.Context()))
		id := []weida.Extension{{Key: broker.RecordIDExtension, Value: string(want.ID[:])}}
		if body := must(m.Collect(10)); !bytes.Equal(body, want.Payload) || !slices.Equal(m.Meta().Extensions, id) || m.Meta().Topic.Value != "t" {
			t.Errorf("%s with %+v", body, m.Meta())
		}
	}
}

func TestAHubIsCutOffOnlyWithoutAnyAddress(t *testing.T) {
	s := &Source{set: Options{URL: "a,b"}, reach: reach{byURL: map[string]failure{}}}
	at := func(second int64) time.Time { return time.Unix(second, 0) }
	want := func(now int64, since time.Time) {
		t.Helper()
		if got, why := s.CutOff(at(now)); !got.Equal(since) || (why == nil) != since.IsZero() {
			t.Errorf("at %d: since %v, %v", now, got, why)
		}
	}
	s.reach.failed("a", weida.ErrRejected, at(1))
	want(2, time.Time{})
	s.reach.failed("b", weida.ErrRejected, at(3))
	s.reach.linked("b", at(4)) // only to be refused again
	want(4, at(3))
	s.reach.failed("b", weida.ErrRejected, at(5))
	want(60, at(3))
	s.reach.linked("a", at(60))
	want(62, time.Time{})
	s.reach.failed("a", weida.ErrRejected, at(70))
	want(71, at(70))
}
