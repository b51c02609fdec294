package spool_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/test/logtest"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/spool"
	"github.com/weir-agent/weir/wab/record"
)

// stuckSink stops the drain before any request, until it is released.
type stuckSink struct {
	sinks.Sink
	released chan struct{}
}

func (s stuckSink) Abilities() sinks.Abilities {
	return sinks.Abilities{Stream: func(*record.Record) sinks.Stream {
		<-s.released
		return sinks.Stream{}
	}}
}

func TestAStallIsLoggedWithinAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, output := logtest.New()
		accept := sinks.Func(func(context.Context, record.Record) error { return nil })
		sink := stuckSink{accept, make(chan struct{})}
		q, err := spool.Open(t.TempDir()+"/queue", sink, spool.Options{Logger: log})
		if err != nil {
			t.Fatal(err)
		}
		defer q.Close()
		if err := q.Push(t.Context(), []byte("record")); err != nil {
			t.Error(err)
		}
		time.Sleep(time.Minute)
		output.Want(t, "a stage is stalled", "stage=drain")
		close(sink.released)
		time.Sleep(time.Minute)
		output.Want(t, "a stall has ended")
	})
}
