// Package observe connects the events of a log and a drain to the log output and to the accounts.
package observe

import (
	"log/slog"
	"time"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/engine/account"
	"github.com/weir-agent/weir/internal/delivery/deliverylog"
	"github.com/weir-agent/weir/internal/storage/chain"
	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/internal/storage/wallog"
	"github.com/weir-agent/weir/wab"
)

// WAL returns the observer of a log. log is rate-limited, and unlimited is for lines that must not be left out.
func WAL(log, unlimited *slog.Logger, damage *account.Damage) wab.Observer {
	return wab.Observer{
		Failed: func(shard int, step string, err error) {
			if step == "merge" {
				unlimited.Warn("two data directories were merged; weir delivers the records of both, perhaps "+
					"twice or out of order", "detail", err)
				return
			}
			wallog.Failed(log, shard, step, err)
		},
		Attested: func(shard int, head chain.Sum, entries uint64) {
			unlimited.Info("attested", "shard", shard, "entries", entries, "head", head.String())
		},
		Recovered: func(shard int, step string) { log.Info("log operation recovered", "shard", shard, "step", step) },
		Skipping:  damage.Skipping,
		Damaged:   func(shard int, d segfile.Damage) { wallog.Damaged(log, shard, d) },
	}
}

// Drain returns the observer of the drain whose account is a.
func Drain(log *slog.Logger, outages *Outages, a *account.Account) drain.Observer {
	events := deliverylog.Delivery{Log: log}
	return drain.Observer{
		Changed: func(shard int, to drain.State, why string) {
			log.Debug("delivery", "shard", deliverylog.ShardLabel(shard), "state", to.String(), "why", why)
			outages.changed(shard, to, why, time.Now())
		},
		DeadLettered: events.DeadLettered,
		Parked:       events.Parked,
		Warned:       events.Warned,
		ItemsDiscarded: func(shard, n int, reason string) {
			a.Count(tally.Items, uint64(n))
			events.ItemsDiscarded(shard, n, reason)
		},
		Panicked: events.Panicked,
	}
}

// LastError returns the last delivery error of a shard or, for -1, of the requeued dead letters. It quotes no record.
func LastError(st drain.Stats, shard int) string {
	for _, s := range append(st.Shards, st.Requeued) {
		if s.Shard == shard {
			return s.LastErrorRedacted
		}
	}
	return ""
}
