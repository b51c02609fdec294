package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/completion"
	"github.com/weir-agent/weir/cmd/weir/internal/condition"
	"github.com/weir-agent/weir/engine"
	"github.com/weir-agent/weir/engine/account"
)

// ErrUndelivered is the error of Run if fail_if_undelivered is set and something is left. The last line of the log
// output has the counts.
var ErrUndelivered = errors.New("not everything was delivered")

const (
	// exitPollInterval is how often deliverRest looks whether it is done.
	exitPollInterval = 20 * time.Millisecond
	// deliverRest ends the drains' pauses every exitRetryInterval, and at least exitRetries times.
	exitRetryInterval = time.Second
	exitRetries       = 4
)

// deliverRest waits until the tailed files are read and the sinks that are not paused have everything, or until the
// deadline. No other records arrive any more.
func (sd *shutdown) deliverRest(deadline, exit time.Time) {
	sd.log.Info("delivering before exit", "records", sd.remaining().records(), "for_at_most",
		time.Until(deadline).Round(time.Second))
	sd.outside.notifyState(fmt.Sprintf("EXTEND_TIMEOUT_USEC=%d", time.Until(exit).Microseconds()))
	for _, v := range sd.sinks.deliveries {
		v.Flush()
	}
	interval := min(exitRetryInterval, time.Until(deadline)/exitRetries)
	var retryAt time.Time
	for now := time.Now(); now.Before(deadline) && sd.hasWork(); now = time.Now() {
		if !now.Before(retryAt) { // a hold or a backoff may be longer than the time that is left
			for _, v := range sd.sinks.deliveries {
				v.RetryNow()
			}
			retryAt = now.Add(interval)
		}
		time.Sleep(exitPollInterval)
	}
}

// awaitFiles waits until the tailed files are read, or until the deadline.
func (sd *shutdown) awaitFiles(deadline time.Time) {
	for sd.inputs.sources.ReadsFiles() && time.Now().Before(deadline) {
		time.Sleep(exitPollInterval)
	}
}

// hasWork asks the deliveries last, because all other records go to them.
func (sd *shutdown) hasWork() bool {
	if sd.inputs.sources.ReadsFiles() || !sd.storage.engine.HasReclaimed() {
		return true
	}
	handsOver := func(q engine.RemovedQueue) bool { return q.Undelivered().HasWork() && len(sd.sinks.holds) == 0 }
	return slices.ContainsFunc(sd.sinks.removed, handsOver) ||
		slices.ContainsFunc(sd.sinks.deliveries, sd.hasOriginalsToSend)
}

// hasOriginalsToSend is like delivery.hasWork, without the copies.
func (sd *shutdown) hasOriginalsToSend(v *delivery) bool {
	if !v.hasWork() {
		return false
	}
	// A record can move from the log to the DLQ during the count, so it must be missing both before and after.
	before := v.Undelivered()
	own := countOriginals(sd.storage.engine, v, 1)
	return own.areToBeSent(before) || own.areToBeSent(v.Undelivered())
}

// hasWork reports whether the drain has records that it will try to deliver.
func (v *delivery) hasWork() bool { return v.Undelivered().HasWork() && !v.Stats().Paused }

// remains counts what is not delivered.
type remains struct {
	completion.Rest
	lost uint64 // the records of Losses, as far as they are known
	// ofRemoved is the part of Rest that is in the queues of removed sinks, which the hand-off does not copy.
	ofRemoved completion.Rest
	handedOff handedOff
}

// any leaves out the records that a complete hand-off has copied, because another weir will deliver them.
func (r remains) any() bool {
	if r.handedOff.isComplete {
		r.Backlog = 0
		r.Parked = r.ofRemoved.Parked
		r.Requeued = r.ofRemoved.Requeued
		r.Dead = r.ofRemoved.Dead
	}
	return r.AtExit() != completion.Complete
}

func (r remains) records() int64 { return r.Backlog + r.Requeued + r.Parked }

// remaining leaves out the quarantine and the copies. It also returns on a disk that hangs.
func (sd *shutdown) remaining() (r remains) {
	r.UnreadBytes, r.UnreadablePaths = sd.inputs.sources.UnreadFiles()
	largest := make([]int64, len(sd.storage.engine.Cursors())) // of the sinks' backlogs, which have the same records
	for _, v := range sd.sinks.deliveries {
		own := countOriginals(sd.storage.engine, v, math.MaxInt64)
		left := v.Undelivered()
		for shard := range largest {
			backlog := left.Backlog(shard)
			largest[shard] = max(largest[shard], own.limitBacklog(shard, backlog.Records, backlog.Spilled))
		}
		r.AddQueue(own.limitQueue(left.Queue()), false)
	}
	for _, records := range largest {
		r.Backlog += records
	}
	for _, q := range sd.sinks.removed {
		queue := q.Undelivered().Queue()
		r.AddQueue(queue, true)
		r.ofRemoved.AddQueue(queue, true)
	}
	r.MissingKeys = len(sd.storage.codec.Missing())
	bySink := map[string]account.Losses{}
	for _, v := range sd.sinks.deliveries {
		_, losses := v.Balance(nil)
		bySink[v.Name] = losses
		r.lost += losses.Records()
		state := v.status(v.Undelivered(), 0, false)
		r.ItemsDiscarded += state.ItemsDiscarded()
	}
	r.Losses = completion.Losses(condition.OfLosses(bySink))
	return r
}

// logStopped writes the daemon's last line.
func (sd *shutdown) logStopped(r remains) {
	attrs := []any{"records_remaining", r.records(), "dead_letters", r.Dead}
	addIfAny := func(key string, n int64) {
		if n > 0 {
			attrs = append(attrs, key, n)
		}
	}
	if r.handedOff.isOn {
		attrs = append(attrs, "records_handed_off", r.handedOff.records)
	}
	addIfAny("unread_bytes", r.UnreadBytes)
	addIfAny("unreadable_paths", int64(r.UnreadablePaths))
	addIfAny("missing_keys", int64(r.MissingKeys))
	addIfAny("unreadable_segments", int64(r.UnreadableSegments))
	addIfAny("items_discarded", int64(r.ItemsDiscarded))
	addIfAny("records_lost", int64(r.lost))
	if len(r.Losses) > 0 {
		attrs = append(attrs, "losses", strings.Join(r.Losses, ","))
	}
	if r.Unknown {
		attrs = append(attrs, "counts_incomplete", true)
	}
	level := slog.LevelInfo
	lacksCopies := r.handedOff.isOn && !r.handedOff.isComplete
	switch cfg := sd.settings.config(); {
	case r.any() && (cfg.FailIfUndelivered || lacksCopies):
		level = slog.LevelError
	case r.any() && cfg.DeliverBeforeExit > 0, len(r.Losses) > 0:
		level = slog.LevelWarn
	}
	sd.unlimited.Log(context.Background(), level, "stopped", attrs...)
}
