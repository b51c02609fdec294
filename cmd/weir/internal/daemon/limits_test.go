package daemon

import (
	"context"
	"errors"
	"log/slog"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/wab/record"
)

// idleDaemon returns a daemon that delivers nothing until the test ends.
func idleDaemon(t *testing.T, cfg config.Config) *Daemon {
	t.Helper()
	d, err := New(Options{Config: cfg, Log: slog.New(slog.DiscardHandler), Level: new(slog.LevelVar)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := d.Run(t.Context()); err != nil && !errors.Is(err, context.Canceled) { // it only closes the daemon
			t.Error(err)
		}
	})
	return d
}

// With skip_oldest, the user has chosen the new records over the old ones.
func TestFreshFirstYieldsOnlyToABacklogLimitThatRefuses(t *testing.T) {
	for whenFull, want := range map[string]string{config.Refuse: admin.LimitOfBacklog, config.SkipOldest: ""} {
		cfg := testConfig(t)
		cfg.Sink.MaxBacklogBytes = 1 << 20
		cfg.Sink.WhenFull = whenFull
		d := idleDaemon(t, cfg)
		ticket, err := d.storage.engine.Writable()[0].Append(record.Durable, make([]byte, 800<<10))
		if err := errors.Join(err, ticket.Wait()); err != nil {
			t.Fatal(err)
		}
		if got := d.sinks.nearLimit(d.sinks.deliveries[0]); got != want {
			t.Errorf("with %s, the limit is %q, want %q", whenFull, got, want)
		}
	}
}
