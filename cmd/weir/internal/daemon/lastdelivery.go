package daemon

import (
	"fmt"
	"slices"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/drain"
)

// A stop delivers what it can, for up to deliver_before_exit. How hard it tries depends on what is at stake:
//
//	effort      when                                 retries     reads tailed files  stops waiting for a sink
//	quick       by default, on a lasting disk        never       no                  that is down, or is too slow
//	handingOff  by default, with a hand-off          never       to their end        that is down
//	lastChance  by default, on a temporary disk      once        to their end        that is still down
//	insistent   the user has set deliver_before_exit repeatedly  to their end        never
//
// No stop waits for a paused sink.
type effort uint8

const (
	quick effort = iota
	handingOff
	lastChance
	insistent
)

const (
	// exitPollInterval is how often a stop looks whether it is done.
	exitPollInterval = 20 * time.Millisecond
	// An insistent stop ends the drains' pauses every exitRetryInterval, and at least exitRetries times.
	exitRetryInterval = time.Second
	exitRetries       = 4
	// shortestTrial is how long a sink delivers before its throughput is judged.
	shortestTrial = 250 * time.Millisecond
	// lastChancePatience is how long a sink may only fail before a stop on a temporary disk gives it up.
	lastChancePatience = time.Second
)

func effortOf(cfg *config.Config, isTemporary bool) effort {
	switch {
	case cfg.IsSet("deliver_before_exit"):
		return insistent
	case cfg.Handoff.IsOn():
		return handingOff
	case isTemporary:
		return lastChance
	}
	return quick
}

// outlook is what a stop has seen of a sink that has work left.
type outlook struct {
	// elapsed and left are the time since the last delivery began, and until its deadline.
	elapsed, left time.Duration
	// waiting counts the records that are still to be sent, and finished those that were sent since the beginning.
	waiting, finished int64
	// idleFor is the time since the sink has last finished a record, or else since the beginning.
	idleFor time.Duration
	// isFailing is true if the sink backs off, is held, or has only parked records left.
	isFailing bool
	// silentFor is how long the requests in flight have had no answer, also before the stop.
	silentFor time.Duration
}

// waitsFor decides whether the stop keeps waiting for a sink.
func (e effort) waitsFor(o outlook) bool {
	limit := o.elapsed + o.left
	switch e {
	case insistent:
		return true
	case lastChance:
		return !o.isFailing || o.idleFor < lastChancePatience
	case handingOff:
		return !o.isFailing && o.silentFor < limit
	}
	return !o.isFailing && o.silentFor < limit/2 && o.mayFinish()
}

// mayFinish allows for twice the throughput so far, because the concurrency may still be growing.
func (o outlook) mayFinish() bool {
	if o.finished == 0 || o.elapsed < shortestTrial {
		return true
	}
	perSecond := float64(o.finished) / o.elapsed.Seconds()
	return float64(o.waiting) <= 2*perSecond*o.left.Seconds()
}

// lastDelivery follows one sink through a stop.
type lastDelivery struct {
	*delivery
	finishedBefore int64 // when the stop began
	finished       int64 // since then
	progressAt     time.Time
}

func finishedRecords(st drain.Stats) (n int64) {
	for _, shard := range st.Shards {
		n += int64(shard.Delivered + shard.DeadLettered + shard.Expired + shard.Skipped)
	}
	return n + int64(st.Requeued.Delivered)
}

func (d *lastDelivery) observe(begun, now, deadline time.Time) outlook {
	st := d.Stats()
	if finished := finishedRecords(st) - d.finishedBefore; finished > d.finished {
		d.finished = finished
		d.progressAt = now
	}
	left := d.Undelivered()
	o := outlook{
		elapsed: now.Sub(begun), left: deadline.Sub(now), idleFor: now.Sub(d.progressAt),
		waiting: left.Waiting(), finished: d.finished,
	}
	isDown := func(shard drain.ShardStats) bool {
		hasProbed := shard.Trouble == drain.Unreachable || shard.Trouble == drain.Outage
		allStreamsFail := shard.State >= drain.Retrying && !shard.OtherStreamsWork
		return allStreamsFail || hasProbed || shard.WaitsForLetters
	}
	awaitsRetry := o.waiting == 0 && left.Parked() > 0 && st.Requeued.State != drain.Delivering
	o.isFailing = awaitsRetry || slices.ContainsFunc(st.Shards, isDown)
	if since := st.Requests.AwaitedSince; !since.IsZero() {
		o.silentFor = now.Sub(since)
	}
	return o
}

// deliverRest waits until the sinks have all that they can get, or until the deadline. Only tailed files still add
// records.
func (sd *shutdown) deliverRest(e effort, deadline, exit time.Time) {
	begun := time.Now()
	var sinks []*lastDelivery
	for _, v := range sd.sinks.deliveries {
		sinks = append(sinks, &lastDelivery{delivery: v, finishedBefore: finishedRecords(v.Stats()), progressAt: begun})
		v.Flush()
	}
	sd.outside.notifyState(fmt.Sprintf("EXTEND_TIMEOUT_USEC=%d", time.Until(exit).Microseconds()))
	interval := min(exitRetryInterval, time.Until(deadline)/exitRetries)
	var retriedAt time.Time
	for now := begun; now.Before(deadline) && sd.keepsDelivering(e, sinks, begun, deadline); now = time.Now() {
		if now == begun {
			sd.log.Info("delivering before exit", "for_at_most", time.Until(deadline).Round(time.Second))
		}
		// A hold or a backoff may be longer than the time that is left.
		retriesAgain := e == insistent && now.Sub(retriedAt) >= interval
		retriesOnce := e == lastChance && retriedAt.IsZero()
		if retriesAgain || retriesOnce {
			for _, v := range sinks {
				v.RetryNow()
			}
			retriedAt = now
		}
		time.Sleep(exitPollInterval)
	}
}

// keepsDelivering asks the sinks last, because all other records go to them.
func (sd *shutdown) keepsDelivering(e effort, sinks []*lastDelivery, begun, deadline time.Time) bool {
	hasMoreToStore := e != quick && (sd.inputs.sources.ReadsFiles() || !sd.storage.engine.HasReclaimed())
	hasGivenUpASink := false
	for _, v := range sinks {
		if !sd.hasOriginalsToSend(v.delivery) {
			continue
		}
		if e.waitsFor(v.observe(begun, time.Now(), deadline)) {
			return true
		}
		hasGivenUpASink = true
	}
	// A sink that is down may keep the log too full for the rest of a file.
	return hasMoreToStore && !(hasGivenUpASink && sd.storage.isFull())
}
