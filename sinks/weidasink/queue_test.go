package weidasink

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/sinktest"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/weida"
	queues "github.com/weir-agent/weir/weida/broker"
	"github.com/weir-agent/weir/weida/broker/wabstore"
)

// newQueue starts a real broker with one queue of size bytes, stored in dir. It returns the broker,
// its URL and a function that stops it.
func newQueue(t *testing.T, dir string, size int, id *weida.Identity) (*queues.Broker, string, func()) {
	t.Helper()
	queue := queues.QueueOptions{Path: path, Config: queues.Config{Bytes: size}}
	b, address, stop := serveQueue(t, dir, "127.0.0.1:0", id, queue)
	return b, queueURL(id, address), stop
}

func queueURL(id *weida.Identity, address string) string {
	return fmt.Sprintf("weida://%v@%s%s", id.Fingerprint(), address, path)
}

// serveQueue is like newQueue for any queue and address. It returns the address that it has bound.
func serveQueue(t *testing.T, dir, address string, id *weida.Identity, queue queues.QueueOptions) (
	*queues.Broker, string, func(),
) {
	t.Helper()
	fail := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	store, err := wabstore.Open(dir, wabstore.Options{Log: wab.Options{SegmentBytes: 1 << 20}})
	fail(err)
	rt, err := weida.NewRuntime(weida.Options{Offered: weida.Guarantees{
		Acknowledgement: weida.AckStored,
		Durability:      weida.Flushed,
	}})
	fail(err)
	l := rt.Listener()
	queue.Store = store
	b, err := queues.New(l, queues.Options{Queues: []queues.QueueOptions{queue}})
	fail(err)
	binding, err := l.BindQUIC(address, weida.ServerTLS{Identity: id})
	fail(err)
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- b.Serve(ctx) }()
	return b, binding.Addr().String(), func() {
		t.Helper()
		cancel()
		fail(<-ended)
		fail(rt.Shutdown())
		fail(store.Close())
	}
}

func statsOf(t *testing.T, b *queues.Broker) queues.QueueStats {
	t.Helper()
	st, ok := b.Stats(path)
	if !ok {
		t.Fatal("no such queue")
	}
	return st
}

// Delivered records are on the broker's disk. Resending them succeeds without storing duplicates,
// even after both sides restart.
func TestQueueDropsDuplicates(t *testing.T) {
	id, err := weida.GenerateIdentity()
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	// The last message spans several records in the store.
	batch := sinktest.BatchOf("one", "two", strings.Repeat("large", 600_000))
	for round, duplicates := range []uint64{0, 3} {
		b, url, end := newQueue(t, dir, 64<<20, id)
		s := sinktest.Open(t, New, Options{URL: url})
		want{sinks.Delivered, nil}.check(t, s.Deliver(t.Context(), batch), 3)
		want{sinks.Delivered, nil}.check(t, s.Deliver(t.Context(), batch), 3)
		if st := statsOf(t, b); st.Messages != 3 || st.Repeats != duplicates+3 {
			t.Errorf("round %d: %+v", round, st)
		}
		end()
	}
	store, err := wabstore.Open(dir, wabstore.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	st, err := store.Load()
	if err != nil || len(st.Messages) != 3 {
		t.Fatalf("%d messages on disk, %v", len(st.Messages), err)
	}
	for _, m := range st.Messages {
		found := false
		for _, r := range batch.Records {
			found = found || bytes.Equal(r.Payload, m.Message.Body) && queues.ID(r.ID) == m.Message.ID
		}
		if !found {
			t.Errorf("message %d is not from the batch", m.Seq)
		}
	}
}

// Records that do not fit in the queue get Retry, and are delivered once there is space.
func TestFullQueue(t *testing.T) {
	id, err := weida.GenerateIdentity()
	if err != nil {
		t.Fatal(err)
	}
	const capacity = 8
	b, url, end := newQueue(t, t.TempDir(), capacity*(queues.MessageCharge+len("application/octet-stream")+1000), id)
	defer end()
	s := sinktest.Open(t, New, Options{URL: url})
	batch := sinktest.BatchOf(strings.Split(strings.TrimSuffix(strings.Repeat(strings.Repeat("x", 1000)+" ",
		2*capacity), " "), " ")...)
	left := batch
	left.Records = nil
	for i, o := range s.Deliver(t.Context(), batch) {
		switch {
		case o.Verdict == sinks.Delivered:
		case o.Verdict == sinks.Retry && strings.Contains(o.Reason, "full"):
			left.Records = append(left.Records, batch.Records[i])
		default:
			t.Errorf("record %d: %+v", i, o)
		}
	}
	if st := statsOf(t, b); len(left.Records) != capacity || st.Messages != capacity {
		t.Fatalf("%d records are left, the queue has %d", len(left.Records), st.Messages)
	}

	consumer, err := weida.NewRuntime(weida.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := consumer.Shutdown(); err != nil {
			t.Error(err)
		}
	}()
	sub := consumer.Subscriber(weida.ClientTLS{})
	for _, err := range []error{sub.Subscribe(""), sub.Connect(t.Context(), url), sub.Grant("", capacity)} {
		if err != nil {
			t.Fatal(err)
		}
	}
	for range capacity {
		in, err := sub.Recv(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		body, err := in.Collect(1000)
		if err != nil {
			t.Fatal(err)
		}
		in.Reporter().Report(weida.LevelProcessed, uint64(len(body)))
		in.Reporter().Finish()
	}
	for statsOf(t, b).Messages > 0 {
	}
	want{sinks.Delivered, nil}.check(t, s.Deliver(t.Context(), left), capacity)
}

// With several addresses, a node that is down does not block delivery to the others.
func TestAnotherNodeTakesOver(t *testing.T) {
	id, err := weida.GenerateIdentity()
	if err != nil {
		t.Fatal(err)
	}
	first, firstURL, endFirst := newQueue(t, t.TempDir(), 1<<20, id)
	second, secondURL, endSecond := newQueue(t, t.TempDir(), 1<<20, id)
	defer endSecond()
	s := sinktest.Open(t, New, Options{URL: firstURL + ", " + secondURL})
	want{sinks.Delivered, nil}.check(t, s.Deliver(t.Context(), sinktest.BatchOf("one", "two")), 2)
	before := statsOf(t, first).Messages + statsOf(t, second).Messages
	endFirst()
	batch := sinktest.BatchOf("three", "four", "five")
	for { // the first attempts may fail while the sink detects the lost link
		out := s.Deliver(t.Context(), batch)
		if out[0].Verdict == sinks.Delivered && out[1].Verdict == sinks.Delivered &&
			out[2].Verdict == sinks.Delivered {
			break
		}
	}
	if got := statsOf(t, second).Messages; before != 2 || got < 3 {
		t.Errorf("%d messages before the end of the first broker, want 2; the second has %d, want 3 at least", before,
			got)
	}
}
