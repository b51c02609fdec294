package daemon

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"strings"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/completion"
	"github.com/weir-agent/weir/cmd/weir/internal/condition"
	"github.com/weir-agent/weir/engine/account"
)

// ErrUndelivered is the error of Run if a stop leaves something that fail_if_undelivered does not allow. The last line
// of the log output has the counts.
var ErrUndelivered = errors.New("not everything was delivered")

// awaitFiles waits until the tailed files are read, or until the deadline.
func (sd *shutdown) awaitFiles(deadline time.Time) {
	for sd.inputs.sources.ReadsFiles() && time.Now().Before(deadline) {
		time.Sleep(exitPollInterval)
	}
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
	// deadOfRemoved is the part of Dead that removed sinks have left, which the hand-off does not copy.
	deadOfRemoved int64
	handedOff     handedOff
}

// any reports whether anything is left or lost.
func (r remains) any() bool { return r.withoutHandedOff().AtExit() != completion.Complete }

// withoutHandedOff leaves out the records that a complete hand-off has copied, because another weir will deliver them.
func (r remains) withoutHandedOff() remains {
	if r.handedOff.isComplete {
		r.Backlog = 0
		r.Parked = 0
		r.Requeued = 0
		r.Dead = r.deadOfRemoved
	}
	return r
}

// hasOnlyCopy reports whether a record would be lost with the data directory.
func (r remains) hasOnlyCopy() bool {
	r = r.withoutHandedOff()
	return r.records() > 0 || r.Dead > 0 || r.UnreadableSegments > 0 || r.MissingKeys > 0
}

func (r remains) records() int64 { return r.Backlog + r.Requeued + r.Parked + r.OfRemoved }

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
		r.AddQueue(own.limitQueue(left.Queue()))
	}
	for _, records := range largest {
		r.Backlog += records
	}
	for _, removed := range sd.sinks.removed {
		left := removed.Remainder(nil)
		r.AddRemoved(left.Waiting, left.Letters)
		r.deadOfRemoved += left.Letters.Final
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

// whyFailed returns the reason and the remedy if what is left must fail the exit, or else "".
func (sd *shutdown) whyFailed(r remains) string {
	const toAccept = ". To exit with status 0 all the same, set fail_if_undelivered = false"
	cfg := sd.settings.config()
	switch {
	case cfg.FailIfUndelivered && r.any():
		return "fail_if_undelivered is set, and something is left or lost. Start weir again, and see weir status"
	case cfg.IsSet("fail_if_undelivered"):
		return ""
	case r.handedOff.isIncomplete():
		return "the hand-off is incomplete. Keep the data directory, and start weir on it again" + toAccept
	case sd.storage.isTemporary && r.hasOnlyCopy():
		return "records are left on a temporary disk. Start weir on the data directory again before it is deleted, or " +
			"copy it to a lasting disk" + toAccept
	}
	return ""
}

// logStopped writes the daemon's last line.
func (sd *shutdown) logStopped(r remains) {
	if why := sd.whyFailed(r); why != "" {
		sd.unlimited.Error("not everything was delivered", "why", why)
	}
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
	cfg := sd.settings.config()
	switch {
	case sd.whyFailed(r) != "", r.handedOff.isIncomplete():
		level = slog.LevelError
	case r.any() && effortOf(&cfg, sd.storage.isTemporary) != quick && cfg.DeliverBeforeExit > 0, len(r.Losses) > 0:
		level = slog.LevelWarn
	}
	sd.unlimited.Log(context.Background(), level, "stopped", attrs...)
}
