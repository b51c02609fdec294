package daemon

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	weir "github.com/weir-agent/weir/clients/go"
	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/wab"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func testConfig(t *testing.T) config.Config {
	t.Helper()
	cfg, err := config.Load(setting.Source{Flags: map[string]string{
		"wab.dir": filepath.Join(t.TempDir(), "data"), "admin.listen": "", "sink.type": "discard",
		"drain.linger": "1ms",
	}})
	if err != nil {
		t.Fatal(err)
	}
	return cfg
}

// TestReloadUnderLoad reloads repeatedly while producers push and the status is read. Every acked
// record must be counted as delivered, and the backlog must drain.
func TestReloadUnderLoad(t *testing.T) {
	cfg := testConfig(t)
	n := 0
	reread := func() (config.Config, error) { // called by one goroutine at a time
		n++
		next := cfg
		next.Drain.BatchRecords = 1 + n%50
		return next, nil
	}
	d, err := New(Options{Config: cfg, Log: slog.New(slog.DiscardHandler), Level: new(slog.LevelVar), Reread: reread})
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- d.Run(ctx) }()
	const producers, each, reloads = 3, 200, 20
	var wg sync.WaitGroup
	for p := range producers {
		wg.Go(func() {
			c := weir.New(weir.Options{Path: cfg.Socket.Path})
			defer c.Close()
			for i := range each {
				if err := c.Push(ctx, weir.Buffered, fmt.Appendf(nil, "%d/%d", p, i)); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	for range reloads {
		res, err := d.Reload(ctx)
		if err != nil || len(res.Changed) != 1 {
			t.Errorf("Reload: %v, %v", res, err)
		}
		d.Status(true)
	}
	wg.Wait()
	deadline := time.Now().Add(2 * time.Minute)
	for d.Status(true).BacklogRecords > 0 {
		if time.Now().After(deadline) {
			t.Errorf("backlog of %d records after 2 minutes, want 0", d.Status(true).BacklogRecords)
			break
		}
	}
	if got := d.Status(true).Shards[0].Drain.Delivered; got < producers*each {
		t.Errorf("%d records delivered, want %d", got, producers*each)
	}
	stop()
	if err := <-ended; err != nil {
		t.Errorf("Run: %v", err)
	}
	if _, err := d.Reload(t.Context()); !errors.Is(err, errStopping) {
		t.Errorf("Reload after the end: %v", err)
	}
}

// Every state has a description, which tells the operator what to do if there is a problem.
func TestEveryStateIsDescribed(t *testing.T) {
	for state, part := range map[drain.State]string{
		drain.Idle: "up to date", drain.Delivering: "delivering", drain.Retrying: "is retrying",
		drain.Held:           "weir reload",
		drain.DeadLetterFull: "weir deadletter list", drain.Paused: "weir drain resume",
		drain.Failed: "log for the reason",
	} {
		if got := describeState(drain.ShardStats{State: state}, false); !strings.Contains(got, part) {
			t.Errorf("%v: %q does not say %q", state, got, part)
		}
	}
	if got := describeState(drain.ShardStats{
		State:       drain.Held,
		NextAttempt: time.Now().Add(time.Minute),
	}, false); !strings.Contains(got, "in 1m0s") {
		t.Errorf("with a next attempt: %q", got)
	}
}

// A new record in an old segment of a quiet log is not reported as old.
func TestOldestAge(t *testing.T) {
	now := time.Now()
	hour := wab.Stats{BacklogRecords: 1, Oldest: now.Add(-time.Hour)}
	for name, tc := range map[string]struct {
		w        wab.Stats
		d        drain.ShardStats
		min, max time.Duration
	}{
		"taken up": {
			hour,
			drain.ShardStats{State: drain.Retrying, Oldest: now.Add(-time.Minute)},
			time.Minute, 2 * time.Minute,
		},
		"gathering": {hour, drain.ShardStats{State: drain.Idle}, 0, 200 * time.Millisecond},
		"cannot be read": {
			wab.Stats{Oldest: hour.Oldest, Faults: []wab.Fault{{Step: "read"}}},
			drain.ShardStats{State: drain.Idle},
			time.Hour, 2 * time.Hour,
		},
		"has never been read": {
			wab.Stats{BacklogRecords: 1, Faults: []wab.Fault{{Step: "read"}}},
			drain.ShardStats{State: drain.Idle},
			0, 0,
		},
		"failed": {hour, drain.ShardStats{State: drain.Failed}, time.Hour, 2 * time.Hour},
	} {
		if got := oldestAge(tc.w, tc.d, 200*time.Millisecond, 0); got < tc.min || got > tc.max {
			t.Errorf("%s: %v, want between %v and %v", name, got, tc.min, tc.max)
		}
	}
}

func TestRecentRefusals(t *testing.T) {
	var r refusals
	at := time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, step := range []struct {
		after       time.Duration
		total, want uint64
	}{
		{0, 5, 5}, {time.Second, 7, 2}, {9 * time.Second, 7, 2}, {12 * time.Second, 7, 0}, {
			13 * time.Second, 8,
			1,
		}, {time.Minute, 8, 0},
	} {
		if got := r.recent(step.total, at.Add(step.after)); got != step.want {
			t.Errorf("after %v: %d, want %d", step.after, got, step.want)
		}
	}
	for i := range 10_000 {
		r.recent(uint64(i+8), at.Add(2*time.Minute))
	}
	if len(r.samples) > maxSamples+1 {
		t.Errorf("%d samples are kept", len(r.samples))
	}
}

func TestACleanStopLogsNoError(t *testing.T) {
	var out bytes.Buffer
	log := slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelError}))
	d, err := New(Options{Config: testConfig(t), Log: log, Level: new(slog.LevelVar)})
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	stop()
	if err := d.Run(ctx); err != nil {
		t.Fatal(err)
	}
	if st := d.Status(true); st.Ready { // as a late sample of the history sees it
		t.Error("a closed log accepts records")
	}
	if out.Len() > 0 {
		t.Errorf("logged %s", &out)
	}
}

func TestDeliverBeforeExitDoesNotWaitForTheLinger(t *testing.T) {
	cfg := testConfig(t)
	cfg.Drain.Linger = time.Hour
	cfg.DeliverBeforeExit = 2 * time.Minute
	d, err := New(Options{Config: cfg, Log: slog.New(slog.DiscardHandler), Level: new(slog.LevelVar)})
	if err != nil {
		t.Fatal(err)
	}
	ticket, err := d.storage.engine.Writable()[0].Append(weir.Durable, []byte("record"))
	if err := errors.Join(err, ticket.Wait()); err != nil {
		t.Fatal(err)
	}
	stopped, stop := context.WithCancel(t.Context())
	stop()
	if err := d.Run(stopped); err != nil || d.shutdown.remaining().records() != 0 {
		t.Errorf("%d records remain; error: %v", d.shutdown.remaining().records(), err)
	}
}

func TestTheAdviceOnACodecFollowsTheStatusAndNotTheText(t *testing.T) {
	for status, want := range map[int]bool{43: true, 76: true, 403: false} {
		got := describeState(drain.ShardStats{State: drain.Held, LastStatus: status, LastError: "sink.kafka.compression"}, false)
		if strings.Contains(got, "codec") != want {
			t.Errorf("status %d: %s", status, got)
		}
	}
}
