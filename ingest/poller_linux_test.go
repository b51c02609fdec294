package ingest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/weir-agent/weir/ingest/frame"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// dialPolled connects n producers, and sends one frame at a time until the poller has adopted them
// all.
func (r *rig) dialPolled(n int) []*peer {
	r.t.Helper()
	all := make([]*peer, n)
	for i := range all {
		all[i] = r.dial()
	}
	for round := 0; r.polled() < n; round++ {
		if round > 10*pollAfter {
			r.t.Fatalf("the poller has %d of %d producers after %d frames of each", r.polled(), n, round)
		}
		for _, p := range all {
			p.send(push("waits"))
			p.want("Ack")
		}
	}
	return all
}

// polled returns the number of connections that the poller serves.
func (r *rig) polled() int {
	p := r.srv.pollers[0]
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.conns)
}

func TestPollerReleasesIneligibleConnections(t *testing.T) {
	r := start(t, Config{FrameTimeout: 200 * time.Millisecond}, wab.Options{})
	all := r.dialPolled(20)

	several, buffered, half, gone, garbage := all[0], all[1], all[2], all[3], all[4]
	several.send(tracked("1"), push("2"), batchOf("3", "4"))
	several.want("AckTracked", "Ack", "AckBatch 03")
	buffered.send(pushBuffered("b"))
	buffered.want("Ack")
	whole := push("cut in two")
	half.send(whole[:5])
	half.wantEOF()
	gone.nc.Close()
	garbage.send([]byte("garbage that is no frame"))
	garbage.want("Nack BadMagic")
	garbage.nc.CloseWrite()
	garbage.wantEOF()

	for range 2 {
		for i, p := range append([]*peer{several, buffered}, all[5:]...) {
			p.send(tracked(fmt.Sprint("still served ", i)))
			p.want("AckTracked")
		}
	}
	if st := r.srv.Stats(); st.FrameTimeouts != 1 {
		t.Errorf("%d connections were cut off in the middle of a frame, want 1", st.FrameTimeouts)
	}
}

// Pipelined frames get their replies in order.
func TestPollerKeepsTheOrderOfReplies(t *testing.T) {
	r := start(t, Config{}, wab.Options{})
	all := r.dialPolled(20)
	gate := r.holdSyncs()
	for _, p := range all {
		p.send(tracked("first"))
	}
	<-gate.Reached()
	for _, p := range all {
		p.send(push("second"), batchOf("third"))
	}
	gate.Release()
	for _, p := range all {
		p.want("AckTracked", "Ack", "AckBatch 01")
	}
}

// A polled producer that stops reading replies is disconnected, and does not block the others.
func TestPollerIsNotBlockedBySlowReader(t *testing.T) {
	r := start(t, Config{WriteTimeout: 100 * time.Millisecond}, wab.Options{})
	all := r.dialPolled(20)
	cut := make(chan struct{})
	go func() {
		defer close(cut)
		one := tracked("does not read")
		for {
			if _, err := all[0].nc.Write(one); err != nil {
				return
			}
		}
	}()
	for ended := false; !ended; {
		select {
		case <-cut:
			ended = true
		default:
		}
		for _, p := range all[1:] {
			p.send(push("x"))
			p.want("Ack")
		}
	}
	if st := r.srv.Stats(); st.WriteTimeouts != 1 {
		t.Errorf("%d producers were cut off, want 1", st.WriteTimeouts)
	}
}

func TestShutdownWithAPoller(t *testing.T) {
	r := start(t, Config{}, wab.Options{})
	all := r.dialPolled(20)
	idle := all[10:]
	gate := r.holdSyncs()
	for _, p := range all[:10] {
		p.send(push("in flight"))
	}
	<-gate.Reached()
	down := make(chan struct{})
	go func() {
		defer close(down)
		r.shutdown()
	}()
	for _, p := range idle {
		p.wantEOF()
	}
	gate.Release()
	for _, p := range all[:10] {
		p.want("Ack")
		p.wantEOF()
	}
	<-down
	if n := len(slices.DeleteFunc(r.records(), func(s string) bool { return s != "in flight" })); n != 10 {
		t.Errorf("the log has %d of 10 records", n)
	}
}

func TestShutdownDeadlineClosesPolledConnections(t *testing.T) {
	r := start(t, Config{}, wab.Options{})
	all := r.dialPolled(20)
	gate := r.holdSyncs()
	for _, p := range all {
		p.send(frame.AppendHealthCheck(push("a")))
	}
	<-gate.Reached()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := r.srv.Shutdown(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("Shutdown = %v", err)
	}
	for _, p := range all {
		if rest, _ := io.ReadAll(p.nc); len(rest) != 0 {
			t.Errorf("%d bytes", len(rest))
		}
	}
	gate.Release()
	r.shutdown()
}

// The poller reuses read buffers before it replies, but a tracked ack's id depends on the payload.
func TestPollerAcksEachPayloadWithItsOwnID(t *testing.T) {
	r := start(t, Config{}, wab.Options{})
	all := r.dialPolled(3 * maxEvents)
	gate := r.holdSyncs()
	all[0].send(push("holds the sync"))
	<-gate.Reached()
	for i, p := range all[1:] {
		p.send(tracked(fmt.Sprint("producer ", i)))
	}
	gate.Release()
	all[0].want("Ack")
	for i, p := range all[1:] {
		_, reply := p.read()
		got, err := frame.ParseCoordinate(reply)
		if err != nil {
			t.Fatal(err)
		}
		if want := record.ComputeID(got.Segment, got.Index, fmt.Append(nil, "producer ", i)); got.ID != want {
			t.Fatalf("producer %d got id %v, want %v", i, got.ID, want)
		}
	}
}

func TestPollerSplitsProducersOnlyOnAFastDisk(t *testing.T) {
	const fast, slow = 200 * time.Microsecond, 5 * time.Millisecond
	for _, tc := range []struct {
		name           string
		producers, got int
		commit         time.Duration
		want           bool
	}{
		{"fast disk, two thirds have sent", 300, 200, fast, true},
		{"fast disk, fewer have sent", 300, 199, fast, false},
		{"slow disk, nearly all have sent", 300, 299, slow, false},
		{"slow disk, the batch is full", 4 * maxBatchConns, maxBatchConns, slow, true},
	} {
		p := &poller{lastCommit: tc.commit}
		p.waiting.Store(int64(tc.producers))
		if got := p.enough(tc.got, time.Millisecond); got != tc.want {
			t.Errorf("%s: enough = %v after gathering for 1 ms, want %v", tc.name, got, tc.want)
		}
	}
}
