package outbox

import (
	"slices"
	"time"

	"github.com/weir-agent/weir/internal/test/outboxrig"
)

// withDefaults leaves the lease and the poll at their defaults.
var withDefaults = outboxrig.Settings{Source: "done = 'delete'"}

const defaultLease = 10 * time.Second

func (t *trial) ledger() error {
	round := []outboxrig.Fault{outboxrig.Kill, outboxrig.Wipe, outboxrig.Crash, outboxrig.Freeze, outboxrig.Kill}
	l, _, err := t.Endure(t.ctx, outboxrig.Settings{}, slices.Repeat(round, t.Rounds), func(outboxrig.Fault) {})
	if err != nil {
		return err
	}
	t.note("events through kills, wipes, freezes and crashes", "%d, and %d duplicates", l.Events, l.Duplicates)
	t.atMost("lost, reordered or under two ids", float64(l.Lost+l.Phantom+l.OutOfOrder+l.TwoIDs+l.SharedIDs), 0, "")
	return nil
}

func (t *trial) takeover() error {
	for range 2 {
		if _, err := t.StartRelay(withDefaults); err != nil {
			return err
		}
	}
	writers := t.Write(t.ctx)
	var slowest time.Duration
	for range t.Rounds {
		took, err := t.timeTakeover((*outboxrig.Relay).Stop)
		if err != nil {
			writers.Stop()
			return err
		}
		slowest = max(slowest, took)
	}
	writers.Stop()
	l, err := t.Settle(t.ctx)
	if err != nil {
		return err
	}
	t.atMost("slowest takeover after SIGTERM", slowest.Seconds(), 2, " s")
	t.atMost("duplicates after SIGTERM", float64(l.Duplicates), 0, "")

	defer t.Write(t.ctx).Stop()
	took, err := t.timeTakeover((*outboxrig.Relay).Kill)
	t.atMost("takeover after SIGKILL", took.Seconds(), defaultLease.Seconds()+2, " s")
	return err
}

// timeTakeover ends the relay that holds the lease, and starts it again once the other one has taken over.
func (t *trial) timeTakeover(end func(*outboxrig.Relay) error) (time.Duration, error) {
	holder, err := t.AwaitHolder(t.ctx)
	if err == nil {
		err = t.AwaitArrivals(t.ctx, 300)
	}
	if err != nil {
		return 0, err
	}
	began := time.Now()
	if err := end(holder); err != nil {
		return 0, err
	}
	if err := t.Other(holder).AwaitRole(t.ctx, "relaying"); err != nil {
		return 0, err
	}
	return time.Since(began), holder.Start()
}
