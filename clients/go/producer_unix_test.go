//go:build unix

package weir

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/weir-agent/weir/ingest"
	"github.com/weir-agent/weir/ingest/frame"
	"github.com/weir-agent/weir/internal/test/vfstest"
)

func TestProducerDeliversAll(t *testing.T) {
	tests := []struct {
		name string
		opts ProducerOptions
	}{
		{"defaults", ProducerOptions{}},
		{"small batches", ProducerOptions{BatchRecords: 3, InFlight: 1, Queue: 1}},
		{"bytes bound", ProducerOptions{BatchBytes: 50}},
		{"single pushes", ProducerOptions{BatchRecords: 1}},
		{"buffered", ProducerOptions{Durability: Buffered}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			d := startDaemon(t, ingest.Config{})
			tt.opts.Path = d.path
			p := NewProducer(tt.opts)
			var y tally
			const n = 400
			var wg sync.WaitGroup
			for g := range 4 {
				wg.Go(func() { send(t, p, &y, fmt.Sprint("producer ", g), n/4) })
			}
			wg.Wait()
			closeAll(t, p)
			if got := y.states(t, n); got[Acked] != n {
				t.Errorf("states %v", got)
			}
			if got := d.records(t); len(got) != n {
				t.Errorf("the log has %d records, want %d", len(got), n)
			}
		})
	}
}

// Records from one goroutine stay in order.
func TestProducerKeepsOrder(t *testing.T) {
	d := startDaemon(t, ingest.Config{})
	p := NewProducer(ProducerOptions{Path: d.path, BatchRecords: 7})
	var order []int
	for i := range 100 {
		if err := p.Send(t.Context(), fmt.Appendf(nil, "%d", i),
			func(Outcome) { order = append(order, i) }); err != nil {
			t.Fatal(err)
		}
	}
	closeAll(t, p)
	for i, got := range order {
		if got != i {
			t.Fatalf("outcome %d belongs to record %d", i, got)
		}
	}
	if len(order) != 100 {
		t.Errorf("%d outcomes", len(order))
	}
}

// A lone record is sent after Linger, without a flush.
func TestProducerLingers(t *testing.T) {
	d := startDaemon(t, ingest.Config{})
	p := NewProducer(ProducerOptions{Path: d.path, Linger: time.Millisecond})
	done := make(chan Outcome, 1)
	if err := p.Send(t.Context(), []byte("alone"), func(o Outcome) { done <- o }); err != nil {
		t.Fatal(err)
	}
	if o := <-done; o.State != Acked {
		t.Errorf("outcome %+v", o)
	}
	closeAll(t, p)
}

// The daemon starts late and then restarts. Every record is stored once.
func TestProducerReconnects(t *testing.T) {
	d := startDaemon(t, ingest.Config{})
	d.stop()
	p := NewProducer(ProducerOptions{
		Path: d.path, BatchRecords: 10, MinBackoff: time.Millisecond,
		MaxBackoff: time.Millisecond, Queue: 100,
	})
	var y tally
	send(t, p, &y, "before", 100)
	d.serve(t, ingest.Config{Path: d.path})
	if err := p.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := y.states(t, 100); got[Acked] != 100 {
		t.Errorf("states %v", got)
	}
	d.stop()
	d.serve(t, ingest.Config{Path: d.path})
	send(t, p, &y, "after", 100)
	closeAll(t, p)
	if got := y.states(t, 200); got[Acked] != 200 {
		t.Errorf("states %v", got)
	}
	in := d.records(t)
	for s, os := range y.got {
		if os[0].State == Acked && in[s] != 1 {
			t.Errorf("%q was acked and is in the log %d times", s, in[s])
		}
	}
}

// Batches are split to fit a daemon with lower limits. Only a record that is too large by itself is
// Refused.
func TestProducerSplitsRefusedBatches(t *testing.T) {
	d := startDaemon(t, ingest.Config{MaxBatchRecords: 5, MaxPayloadBytes: 200})
	p := NewProducer(ProducerOptions{
		Path: d.path, BatchRecords: 64, InFlight: 1, MinBackoff: time.Millisecond,
		MaxBackoff: time.Millisecond, Linger: untilFull,
	})
	var y tally
	send(t, p, &y, "small", 40)
	if err := p.Send(t.Context(), make([]byte, 300), y.report("large")); err != nil {
		t.Fatal(err)
	}
	send(t, p, &y, "more", 23)
	closeAll(t, p)
	if got := y.states(t, 64); got[Refused] != 1 || got[Acked] != 63 {
		t.Errorf("states %v", got)
	}
	var nack *NackError
	if err := y.got["large"][0].Err; !errors.As(err, &nack) || nack.Reason != frame.PayloadTooLarge {
		t.Errorf("the large record got %v", err)
	}
	for s, n := range d.records(t) {
		if n != 1 {
			t.Errorf("%q is stored %d times: a refused batch stores nothing", s, n)
		}
	}
}

func TestProducerResendsAfterAFailedSync(t *testing.T) {
	d := startDaemon(t, ingest.Config{})
	p := NewProducer(ProducerOptions{Path: d.path, BatchRecords: 4, Linger: untilFull})
	var y tally
	send(t, p, &y, "good", 4)
	if err := p.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	d.disk.Add(vfstest.Fault{
		Kinds: vfstest.SyncData, Name: fmt.Sprintf("shard_00/seg_%08d-*", d.log.Shards()[0].Stats().Appended.Segment),
		Sticky: true,
		Err:    errors.New("no"), Drop: true,
	})
	send(t, p, &y, "bad", 4)
	if err := p.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	send(t, p, &y, "good again", 4)
	closeAll(t, p)
	if got := y.states(t, 12); got[Acked] != 12 || d.log.Shards()[0].Stats().UncertainRecords != 4 {
		t.Errorf("states %v", got)
	}
}

// With an expired context, Close reports each remaining record exactly once.
func TestProducerCloseHonoursItsContext(t *testing.T) {
	tests := []struct {
		name string
		path func(t *testing.T) string
	}{
		{"no daemon", func(t *testing.T) string { return t.TempDir() + "/none" }},
		{"no answer", func(t *testing.T) string {
			d := startDaemon(t, ingest.Config{})
			gate := vfstest.NewGate()
			t.Cleanup(gate.Release)
			d.disk.Add(vfstest.Fault{Kinds: vfstest.SyncData, Sticky: true, Gate: gate})
			return d.path
		}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			p := NewProducer(ProducerOptions{Path: tt.path(t), BatchRecords: 5, Linger: untilFull})
			var y tally
			send(t, p, &y, "r", 33)
			ctx, cancel := context.WithCancel(t.Context())
			cancel()
			if err := p.Close(ctx); !errors.Is(err, context.Canceled) {
				t.Errorf("Close = %v", err)
			}
			if got := y.states(t, 33); got[Unknown] != 33 {
				t.Errorf("states %v", got)
			}
			if err := p.Send(t.Context(), []byte("x"), y.report("x")); !errors.Is(err, ErrClosed) {
				t.Errorf("Send after Close = %v", err)
			}
		})
	}
}
