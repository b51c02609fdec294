// Package deliverylog words the log output about delivery, and limits its rate. The daemon, package spool and a drain
// without an observer share it.
package deliverylog

import "log/slog"

// Delivery logs the events of a drain. See drain.Observer for its methods.
type Delivery struct{ Log *slog.Logger }

// DeadLettered logs records that wait for an operator.
func (d Delivery) DeadLettered(shard, n int, reason string) {
	d.Log.Warn("records were dead-lettered", "shard", ShardLabel(shard), "records", n, "reason", reason)
}

// Parked logs records that have made way for later ones.
func (d Delivery) Parked(shard, n int, reason string) {
	d.Log.Warn("records were parked and will be retried", "shard", ShardLabel(shard), "records", n, "reason", reason)
}

// Warned logs an endpoint's warning.
func (d Delivery) Warned(shard int, reason string) {
	d.Log.Warn("the endpoint accepted a request with a warning", "shard", ShardLabel(shard), "reason", reason)
}

// ItemsDiscarded logs items that the endpoint has lost.
func (d Delivery) ItemsDiscarded(shard, n int, reason string) {
	d.Log.Warn("the endpoint discarded items of a request that it accepted", "shard", ShardLabel(shard),
		"items", n, "reason", reason)
}

// Panicked logs a panic with its stack.
func (d Delivery) Panicked(shard int, inSink bool, value any, stack []byte) {
	d.Log.Error("recovered from a panic in delivery", "shard", ShardLabel(shard), "in_sink", inSink, "value", value,
		"stack", string(stack))
}

// ShardLabel returns the log attribute for a shard. The drain uses -1 for requeued dead letters.
func ShardLabel(shard int) any {
	if shard < 0 {
		return "parked and requeued records"
	}
	return shard
}
