package engine

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/engine/datadir"
	"github.com/weir-agent/weir/internal/base/beat"
	"github.com/weir-agent/weir/internal/base/stages"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// delayedSink gives every record one outcome after a delay.
type delayedSink struct {
	delay   time.Duration
	outcome sinks.Outcome
}

func (s delayedSink) Deliver(ctx context.Context, b sinks.Batch) []sinks.Outcome {
	beat.Sleep(ctx, s.delay)
	return sinks.Same(len(b.Records), s.outcome)
}

func (delayedSink) Close() error { return nil }

func TestAWaitWithAReasonIsNoStall(t *testing.T) {
	accepted := sinks.Outcome{Verdict: sinks.Delivered}
	for name, c := range map[string]struct {
		sink         delayedSink
		options      drain.Options
		idle, paused bool
	}{
		"idle":         {idle: true},
		"paused":       {paused: true},
		"rate-limited": {sink: delayedSink{0, accepted}, options: drain.Options{BatchRecords: 1, RequestRateLimit: 0.01}},
		"lingering":    {sink: delayedSink{0, accepted}, options: drain.Options{Linger: time.Hour}},
		"slow handler": {sink: delayedSink{50 * time.Second, accepted}, options: drain.Options{BatchRecords: 1}},
		"Retry-After":  {sink: delayedSink{0, sinks.Outcome{Verdict: sinks.Retry, RetryAfter: 10 * time.Minute}}},
		"held":         {sink: delayedSink{0, sinks.Outcome{Verdict: sinks.Hold}}},
		"no answer":    {sink: delayedSink{time.Hour, sinks.Outcome{Verdict: sinks.Retry}}},
	} {
		synctest.Test(t, func(t *testing.T) {
			sink := Sink{Name: "default", Cursor: datadir.LogCursor}
			sink.Open = func(*Delivery) (sinks.Sink, drain.Options, error) { return c.sink, c.options, nil }
			quiet := slog.New(slog.DiscardHandler)
			e, err := Open(vfstest.NewDisk(), Options{
				WAL: wab.Options{Shards: 2, SegmentBytes: wab.MinSegmentBytes}, Log: quiet, Unlimited: quiet,
				Sinks: func(*Engine) ([]Sink, error) { return []Sink{sink}, nil },
			})
			if err != nil {
				t.Fatal(err)
			}
			e.Deliveries[0].Pause(c.paused)
			for i := 0; i < 40 && !c.idle; i++ {
				ticket, err := e.wal.Shards()[i%2].Append(record.Durable, []byte("record"))
				if err := errors.Join(err, ticket.Wait()); err != nil {
					t.Fatal(err)
				}
			}
			ctx, cancel := context.WithTimeout(t.Context(), 65*time.Minute)
			defer cancel()
			err = e.Run(ctx)
			<-e.Done()
			if stalls := e.Watch.Report(time.Now()).Stalls; len(stalls) > 0 {
				t.Errorf("%s: %v", name, stalls)
			}
			if err := errors.Join(err, e.Close()); err != nil {
				t.Error(err)
			}
		})
	}
}

// stuckSink stops the loop of its drain until release is closed, because the loop asks for each record's stream.
type stuckSink struct {
	delayedSink
	release chan struct{}
}

func (s stuckSink) Abilities() sinks.Abilities {
	return sinks.Abilities{Stream: func(*record.Record) sinks.Stream {
		<-s.release
		return sinks.Stream{}
	}}
}

func TestTheDrainOfEachSinkAndShardIsWatched(t *testing.T) {
	names := []string{"first", "second", "third"}
	for _, stuckName := range names {
		for shard := range 2 {
			synctest.Test(t, func(t *testing.T) {
				want := stages.ID{Kind: stages.Drain, Name: stuckName, Shard: shard}
				if got := stallsWithAStuckDrain(t, names, want); len(got) != 1 || got[0].ID != want {
					t.Errorf("got the stalls %v, want only %v", got, want)
				}
			})
		}
	}
}

// stallsWithAStuckDrain returns what the watch has found a minute after that drain has stopped.
func stallsWithAStuckDrain(t *testing.T, names []string, stuck stages.ID) (stalls []stages.Stall) {
	healthy := delayedSink{outcome: sinks.Outcome{Verdict: sinks.Delivered}}
	release := make(chan struct{})
	open := func(d *Delivery) (sinks.Sink, drain.Options, error) {
		if d.Name == stuck.Name {
			return stuckSink{healthy, release}, drain.Options{}, nil
		}
		return healthy, drain.Options{}, nil
	}
	var all []Sink
	for _, name := range names {
		all = append(all, Sink{Name: name, Cursor: name, Open: open})
	}
	quiet := slog.New(slog.DiscardHandler)
	e, err := Open(vfstest.NewDisk(), Options{
		WAL: wab.Options{Shards: 2, SegmentBytes: wab.MinSegmentBytes}, Log: quiet, Unlimited: quiet,
		Sinks: func(*Engine) ([]Sink, error) { return all, nil },
	})
	if err != nil {
		t.Fatal(err)
	}
	ticket, err := e.wal.Shards()[stuck.Shard].Append(record.Durable, []byte("record"))
	if err := errors.Join(err, ticket.Wait()); err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithCancel(t.Context())
	time.AfterFunc(time.Minute, func() {
		stalls = e.Watch.Report(time.Now()).Stalls
		close(release)
		cancel()
	})
	err = e.Run(ctx)
	<-e.Done()
	if err := errors.Join(err, e.Close()); err != nil {
		t.Error(err)
	}
	return stalls
}
