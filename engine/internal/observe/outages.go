package observe

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/internal/base/beat"
	"github.com/weir-agent/weir/internal/delivery/deliverylog"
)

const (
	// outageLogDelay is how long retries continue before they are logged. Other failure states are
	// logged immediately.
	outageLogDelay = 5 * time.Second
	// outageLogInterval is how often an ongoing outage is logged.
	outageLogInterval = 5 * time.Minute
	// outageChangeInterval is the minimum time between a log line and one about a state change in
	// the same outage.
	outageChangeInterval = time.Minute
	// outageRecoveryTime is how long delivery must work after retries for the outage to be over. A
	// failure within that time belongs to the same outage.
	outageRecoveryTime = 10 * time.Second
)

// Outages logs delivery outages: when one begins, every few minutes while it lasts, and when it
// ends. It is safe for concurrent use.
type Outages struct {
	log *slog.Logger
	// why returns the last error of a shard's delivery.
	why func(shard int) string

	mu     sync.Mutex
	shards map[int]*outage // guarded by mu
}

type outage struct {
	state    drain.State // the most recent failure state
	since    time.Time
	until    time.Time // when delivery recovered; zero while it is failing
	loggedAt time.Time // when it was last logged; zero if it has not been
}

// NewOutages returns an Outages that writes to log. why returns the last error of a shard.
func NewOutages(log *slog.Logger, why func(shard int) string) *Outages {
	return &Outages{log: log, why: why, shards: map[int]*outage{}}
}

// isFailing reports whether s is a failure state.
func isFailing(s drain.State) bool {
	return s != drain.Idle && s != drain.Delivering && s != drain.Paused
}

// changed records a shard's new delivery state and the reason for it.
func (o *Outages) changed(shard int, to drain.State, why string, now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	s := o.shards[shard]
	switch {
	case to == drain.Paused: // it ends the failures, but is no recovery
		delete(o.shards, shard)
		return
	case s == nil && !isFailing(to):
		return
	case s == nil:
		s = &outage{state: to, since: now}
		o.shards[shard] = s
	case !isFailing(to):
		if s.until.IsZero() {
			s.until = now
		}
	default:
		if s.state != to && now.Sub(s.loggedAt) >= outageChangeInterval {
			s.loggedAt = time.Time{}
		}
		s.state, s.until = to, time.Time{}
	}
	o.logLocked(shard, s, now, func() string { return why })
}

// poll writes the log lines that have become due.
func (o *Outages) poll(now time.Time) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for shard, s := range o.shards {
		o.logLocked(shard, s, now, func() string { return o.why(shard) })
	}
}

func (o *Outages) logLocked(shard int, s *outage, now time.Time, why func() string) {
	retrying := s.state == drain.Retrying
	attrs := []any{"shard", deliverylog.ShardLabel(shard), "state", s.state.String(), "since", s.since.Format(time.RFC3339)}
	switch {
	case !s.until.IsZero():
		if retrying && now.Sub(s.until) < outageRecoveryTime {
			return
		}
		delete(o.shards, shard)
		if !s.loggedAt.IsZero() {
			o.log.Info("delivery recovered", "shard", deliverylog.ShardLabel(shard), "since", s.until.Format(time.RFC3339),
				"failed_for", s.until.Sub(s.since).Round(time.Second))
		}
	case s.loggedAt.IsZero() && (!retrying || now.Sub(s.since) >= outageLogDelay):
		s.loggedAt = now
		o.log.Warn("delivery is failing", append(attrs, "why", why())...)
	case !s.loggedAt.IsZero() && now.Sub(s.loggedAt) >= outageLogInterval:
		s.loggedAt = now
		o.log.Warn("delivery is still failing",
			append(attrs, "for", now.Sub(s.since).Round(time.Second), "why", why())...)
	}
}

// Run polls until ctx is done.
func (o *Outages) Run(ctx context.Context) {
	for {
		select {
		case now := <-beat.Next():
			o.poll(now)
		case <-ctx.Done():
			return
		}
	}
}
