package patience

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/sinks"
)

type progressCounter struct {
	sinks.Batch
	calls atomic.Int64
}

func (c *progressCounter) Progress() { c.calls.Add(1) }

func TestConnectingHasItsOwnTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit = 30 * time.Second
		var drain progressCounter
		ctx, a := Begin(t.Context(), sinks.Batch{Monitor: &drain}, limit, errors.New("timed out"))
		defer a.End()
		a.Connect(func() { time.Sleep(time.Hour) })
		if ctx.Err() != nil || drain.calls.Load() < int64(time.Hour/limit) {
			t.Fatalf("after an hour of connecting: %v, with %d reports of progress", ctx.Err(), drain.calls.Load())
		}
		connected := time.Now()
		<-ctx.Done()
		if waited := time.Since(connected); waited != limit {
			t.Errorf("timed out %v after connecting, want %v", waited, limit)
		}
	})
}
