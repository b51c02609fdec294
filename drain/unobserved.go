package drain

import (
	"log/slog"

	"github.com/weir-agent/weir/internal/delivery/deliverylog"
)

// lossLog logs the losses that no callback of an Observer reports. With a nil logger, it does nothing.
type lossLog struct{ log *slog.Logger }

// withDefaults returns an observer that logs the losses which o does not watch.
func (o Observer) withDefaults() (Observer, lossLog) {
	events := deliverylog.Delivery{Log: deliverylog.Limited(slog.Default())}
	var losses lossLog
	if o.DeadLettered == nil {
		losses.log = events.Log
		o.DeadLettered = events.DeadLettered
		if o.Parked == nil {
			o.Parked = events.Parked
		}
	}
	if o.ItemsDiscarded == nil {
		o.ItemsDiscarded = events.ItemsDiscarded
	}
	if o.Panicked == nil {
		o.Panicked = events.Panicked
	}
	return o, losses
}

// expired takes the total of a shard, because the logger leaves out repeated lines.
func (l lossLog) expired(shard int, total uint64) {
	if l.log != nil {
		l.log.Error("records have waited longer than MaxAge, and were dropped", "shard", deliverylog.ShardLabel(shard),
			"records_since_start", total)
	}
}

func (l lossLog) damagedStore(detail ...any) {
	if l.log != nil {
		l.log.Error("the dead-letter store is damaged, so parked records or dead letters may be lost", detail...)
	}
}
