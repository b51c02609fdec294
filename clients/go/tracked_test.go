package weir

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"runtime"
	"slices"
	"sync"
	"testing"

	"github.com/weir-agent/weir/ingest/frame"
	"github.com/weir-agent/weir/wab/record"
)

// readTracked reads n tracked pushes before it answers any, and returns their payloads.
func readTracked(nc net.Conn, n int) (payloads []string) {
	for range n {
		head := make([]byte, frame.HeaderLen)
		_, _ = io.ReadFull(nc, head) // the test misses the payload
		h, _ := frame.ParseHeader(head, 0)
		rest := make([]byte, h.FrameLen()-len(head))
		_, _ = io.ReadFull(nc, rest)
		payloads = append(payloads, string(rest[:h.PayloadLen]))
	}
	return payloads
}

// answerTracked refuses "bad", fails to store "full", and acks any other record.
func answerTracked(nc net.Conn, payloads []string) {
	for i, payload := range payloads {
		at := Coordinate{Segment: "s", Index: uint64(i + 1)}
		at.ID = record.ComputeID(at.Segment, at.Index, []byte(payload))
		switch payload {
		case "bad":
			nc.Write(frame.AppendNack(nil, frame.PayloadTooLarge))
			return
		case "full":
			nc.Write(frame.AppendNack(nil, frame.InternalError))
		default:
			nc.Write(frame.AppendAckTracked(nil, at))
		}
	}
}

func TestTrackedRecordsAreSentAheadAndStopAtARefusal(t *testing.T) {
	c := New(Options{Timeout: watchdog, Path: script(t, func(_ int, nc net.Conn) {
		answerTracked(nc, readTracked(nc, 5))
	})})
	defer c.Close()
	var payloads [][]byte
	for _, text := range []string{"a", "full", "b", "bad", "c", "", "d"} {
		payloads = append(payloads, []byte(text))
	}
	var got []string
	for _, r := range c.PushTrackedAll(t.Context(), Durable, payloads) {
		got = append(got, fmt.Sprint(r.Coordinate.Index, StateOf(r.Err), MayBeStored(r.Err)))
	}
	want := []string{
		"1 acked true", "0 unknown true", "3 acked true", "0 refused false", "0 unknown false", "0 refused false",
		"0 unknown false",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q\nwant %q", got, want)
	}
}

func TestCallersShareARoundButNotTheirFailures(t *testing.T) {
	canceled, cancel := context.WithCancel(t.Context())
	hasLeft := make(chan struct{})
	c := New(Options{Timeout: watchdog, Path: script(t, func(n int, nc net.Conn) {
		if n > 0 { // for the record after the refused one
			answerTracked(nc, readTracked(nc, 1))
			return
		}
		payloads := readTracked(nc, 4)
		cancel()
		<-hasLeft
		answerTracked(nc, payloads)
	})})
	defer c.Close()
	c.sem <- struct{}{} // as if another call were in progress
	var callers sync.WaitGroup
	errs := make([]error, 4)
	for i, payload := range []string{"canceled", "before", "bad", "after"} {
		callers.Go(func() {
			ctx := t.Context()
			if i == 0 {
				ctx = canceled
				defer close(hasLeft)
			}
			_, errs[i] = c.PushTracked(ctx, Durable, []byte(payload))
		})
		for waiting := 0; waiting <= i; runtime.Gosched() {
			c.mu.Lock()
			waiting = len(c.waiting)
			c.mu.Unlock()
		}
	}
	c.release()
	callers.Wait()
	isUnknown := errors.Is(errs[0], context.Canceled) && MayBeStored(errs[0])
	if !isUnknown || errs[1] != nil || StateOf(errs[2]) != Refused || errs[3] != nil {
		t.Errorf("got %v", errs)
	}
}
