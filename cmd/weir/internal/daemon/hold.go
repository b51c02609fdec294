package daemon

import (
	"cmp"
	"context"
	"slices"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/cmd/weir/internal/inventory"
	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/internal/engine/datadir"
	"github.com/weir-agent/weir/sinks"
)

// A sink that inventory.Hold names stays paused until weir restarts. weir accepts records meanwhile, and leaves the
// cursors and dead letters of the previous sinks in place, so that they continue where they stopped.

// findHolds returns the reason for each held sink, by its name.
func (set *sinkSet) findHolds(cfg *config.Config) map[string]string {
	logHasRecords := set.storage.engine.HasRecords
	holds := map[string]string{}
	for _, s := range cfg.AllSinks() {
		if reason := inventory.Hold(set.storage.data, set.storage.codec, cfg, s, logHasRecords); reason != "" {
			holds[s.Name] = reason
		}
	}
	return holds
}

// rememberSink only logs a failure, because weir must start on a full disk.
func (set *sinkSet) rememberSink(cfg *config.Config) {
	usesDefaultFile := len(set.holds) == 0 && slices.ContainsFunc(cfg.AllSinks(), cfg.WritesDefaultFile)
	if err := datadir.RememberSink(set.storage.data, usesDefaultFile); err != nil {
		set.log.Warn("cannot record which sink is in use; give the next start an explicit sink", "error", err)
	}
}

// holdOf implements admin.Options.Hold.
func (set *sinkSet) holdOf(sink string) string {
	for _, v := range set.deliveries {
		reason := cmp.Or(set.holds[v.Name], v.Hold())
		if isMeant := sink == "" || sink == v.Name; isMeant && reason != "" {
			return reason
		}
	}
	return ""
}

// showHold keeps a held sink from looking as if an operator had paused it.
func showHold(state *admin.SinkState, reason string) {
	state.Paused = false
	drains := []*admin.Drain{&state.Requeued}
	for i := range state.Shards {
		drains = append(drains, &state.Shards[i].Drain)
	}
	for _, d := range drains {
		d.State = drain.Held.String()
		d.Words = reason
	}
}

// heldSink replaces a held sink, which must not even create its file: that would look as if it had been in use.
type heldSink struct{ reason string }

func (h heldSink) Deliver(_ context.Context, b sinks.Batch) []sinks.Outcome {
	return sinks.Same(len(b.Records), sinks.Outcome{Verdict: sinks.Hold, Unsent: true, Reason: h.reason})
}

func (heldSink) Close() error { return nil }
