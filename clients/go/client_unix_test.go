//go:build unix

package weir

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/weir-agent/weir/ingest"
	"github.com/weir-agent/weir/ingest/frame"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab/record"
)

func TestClientAgainstTheServer(t *testing.T) {
	d := startDaemon(t, ingest.Config{})
	c := newClient(t, d.path)
	ctx := t.Context()
	if err := c.Health(ctx); err != nil {
		t.Fatal(err)
	}
	if err := c.Push(ctx, Durable, []byte("one")); err != nil {
		t.Fatal(err)
	}
	if err := c.Push(ctx, Buffered, []byte("two")); err != nil {
		t.Fatal(err)
	}
	at, err := c.PushTracked(ctx, Durable, []byte("three"))
	if err != nil {
		t.Fatal(err)
	}
	if at.Index != 3 || at.ID != record.ComputeID(at.Segment, 3, []byte("three")) {
		t.Errorf("coordinate %+v", at)
	}
	acked, err := c.PushBatch(ctx, Durable, [][]byte{[]byte("four"), []byte("five")})
	if err != nil || len(acked) != 2 || !acked[0] || !acked[1] {
		t.Errorf("PushBatch = %v, %v", acked, err)
	}
	for _, want := range []string{"one", "two", "three", "four", "five"} {
		if got := d.records(t)[want]; got != 1 {
			t.Errorf("%q is stored %d times", want, got)
		}
	}
}

// A refusal is final for the record and the connection, but the client stays usable.
func TestClientAfterARefusal(t *testing.T) {
	d := startDaemon(t, ingest.Config{MaxPayloadBytes: 100, MaxBatchRecords: 2})
	c := newClient(t, d.path)
	ctx := t.Context()
	var nack *NackError
	err := c.Push(ctx, Durable, make([]byte, 1<<20))
	if !errors.As(err, &nack) || nack.Reason != frame.PayloadTooLarge || StateOf(err) != Refused {
		t.Errorf("err = %v", err)
	}
	if err := c.Push(ctx, Durable, []byte("x")); err != nil {
		t.Errorf("after a refusal: %v", err)
	}
	_, err = c.PushBatch(ctx, Durable, [][]byte{{1}, {2}, {3}})
	if !errors.As(err, &nack) || nack.Reason != frame.PayloadTooLarge {
		t.Errorf("err = %v", err)
	}
	if err := c.Health(ctx); err != nil {
		t.Errorf("after a refused batch: %v", err)
	}
}

func TestTimeoutEndsACall(t *testing.T) {
	d := startDaemon(t, ingest.Config{})
	c := New(Options{Path: d.path, Timeout: 20 * time.Millisecond})
	defer c.Close()
	gate := vfstest.NewGate()
	defer gate.Release()
	d.disk.Add(vfstest.Fault{Kinds: vfstest.SyncData, Sticky: true, Gate: gate})
	err := c.Push(t.Context(), Durable, []byte("x"))
	if !errors.Is(err, context.DeadlineExceeded) || StateOf(err) != Unknown {
		t.Errorf("err = %v", err)
	}
}

func TestClosedClient(t *testing.T) {
	d := startDaemon(t, ingest.Config{})
	c := New(Options{Path: d.path})
	if err := c.Health(t.Context()); err != nil {
		t.Fatal(err)
	}
	c.Close()
	c.Close()
	if err := c.Health(t.Context()); !errors.Is(err, ErrClosed) {
		t.Errorf("err = %v", err)
	}
}
