package daemon

import (
	"context"
	"errors"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/cmd/weir/internal/condition"
	"github.com/weir-agent/weir/cmd/weir/internal/config"
)

// judge adds the balances to st, gathers the other facts that package condition needs, and logs its findings.
func (d *Daemon) judge(st *admin.Status, cfg *config.Config, quarantined quarantineState) {
	now := time.Now()
	facts := condition.Facts{
		Now: now, RefusingSince: d.journal.RefusingSince(), LastDamage: quarantined.lastDamage,
		Growth: d.trend.growth(st.UsedBytes, now), MinFree: cfg.WAB.MinFreeBytes,
	}
	select {
	case <-d.stopping:
		facts.Stopping = true
	default:
	}
	_, facts.LastOutage = d.trend.outage(time.Time{}, now, now)
	for i, s := range cfg.AllSinks() {
		v, state := d.deliveries[i], &st.Sinks[i]
		sink := condition.Sink{Linger: cfg.DrainOf(s).Linger, Hold: d.holds[s.Name]}
		state.Balance, sink.Losses = v.account.Balance(quarantined.skipped)
		if !state.Balance.Estimated {
			state.Balance.ClearSeconds, sink.Growing = v.waiting.observe(state.Balance.Waiting, now)
		}
		if state.OldestAgeSeconds < (sink.Linger + shortestTrend).Seconds() { // those records are merely on their way
			state.Balance.ClearSeconds = 0
		}
		if noticed := v.outages.since(); !noticed.IsZero() {
			oldest := now.Add(-time.Duration(state.OldestAgeSeconds * float64(time.Second)))
			sink.OutageSince, _ = d.trend.outage(noticed, oldest, now)
			sink.SomeDelivered = d.trend.deliveredSince(sink.OutageSince, now)
		}
		facts.Sinks = append(facts.Sinks, sink)
	}
	condition.Judge(st, facts)
	if !facts.Stopping { // a daemon that stops closes its log on purpose
		d.journal.Observe(st.Conditions, now, d.log)
	}
}

// watchInterval is how often the status is judged if nobody asks for it.
const watchInterval = 2 * time.Second

// watch keeps the log and the trends up to date until ctx is done.
func (d *Daemon) watch(ctx context.Context) {
	for pause(ctx, watchInterval) {
		d.Status(true)
	}
}

// acknowledge implements admin.Options.Acknowledge.
func (d *Daemon) acknowledge() (losses []admin.Condition, err error) {
	for _, c := range d.Status(true).Conditions {
		if c.Loss {
			losses = append(losses, c)
			d.unlimited.Info("an operator acknowledged a loss", "condition", c.Name, "loss", c.Fact)
		}
	}
	for _, v := range d.deliveries {
		err = errors.Join(err, v.account.Acknowledge())
	}
	return losses, err
}
