package daemon

import (
	"cmp"
	"context"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/internal/base/beat"
	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/internal/storage/tally"
)

// Each skip removes 1/skipShare of the limit, so that skips are not continuous.
const skipShare = 8

// limits enforces sink.max_backlog_bytes.
type limits struct {
	settings *settings
	retainer *retainer
	storage  *storage
	sinks    *sinkSet

	// allowance is how many bytes can be appended before any backlog reaches its limit. Deliveries do
	// not add to it; the backlogs are measured again when it is used up.
	allowance atomic.Int64
	measuring sync.Mutex
}

// admit implements wab.Options.Admit.
func (l *limits) admit(bytes int64) bool {
	bytes += 2 * segment.SectorBytes // more than the header and padding of a group
	if l.allowance.Add(-bytes) >= 0 {
		return true
	}
	l.measuring.Lock()
	defer l.measuring.Unlock()
	cfg, allowance := l.settings.config(), int64(math.MaxInt64)
	for i, s := range cfg.AllSinks() {
		limit, v := s.BacklogLimit(l.storage.engine.MaxBytes()), l.sinks.deliveries[i]
		if limit == 0 {
			continue
		}
		left := limit - v.Undelivered().LimitBytes()
		if left <= 0 && s.WhenFull == config.SkipOldest {
			signal(v.overLimit)
			left = limit / skipShare
		}
		if left <= 0 {
			l.allowance.Store(0)
			return false
		}
		allowance = min(allowance, left)
	}
	l.allowance.Store(allowance - bytes)
	return true
}

// applyLimits gives the log and the dead-letter queues the size limits of a reloaded configuration.
func (l *limits) applyLimits(cfg *config.Config) {
	l.storage.engine.SetLimits(cfg.WAB.MaxBytes, minFreeBytes(cfg))
	l.storage.engine.SetRetention(l.retainer.retention(cfg))
	for _, v := range l.sinks.deliveries {
		v.Letters.SetMaxBytes(cfg.Drain.DeadLetterBytes)
	}
}

// minFreeBytes returns wab.Options.MinFreeBytes, in which 0 means the default.
func minFreeBytes(cfg *config.Config) int64 { return cmp.Or(cfg.WAB.MinFreeBytes, -1) }

// remeasure makes the next append measure the backlogs.
func (l *limits) remeasure() {
	l.measuring.Lock()
	defer l.measuring.Unlock()
	l.allowance.Store(0)
}

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// skipOldest keeps the backlog of sink i within its limit, if it is set to, until ctx is done.
func (l *limits) skipOldest(ctx context.Context, i int) {
	v := l.sinks.deliveries[i]
	for {
		select {
		case <-beat.Next():
		case <-v.overLimit:
		case <-ctx.Done():
			return
		}
		cfg := l.settings.config()
		s := cfg.AllSinks()[i]
		limit := s.BacklogLimit(l.storage.engine.MaxBytes())
		if s.WhenFull != config.SkipOldest || v.Undelivered().LimitBytes() < limit {
			continue
		}
		n, err := v.Discard(ctx, tally.OverLimit, limit-limit/skipShare)
		if n > 0 {
			v.mu.Lock()
			v.skippedAt = time.Now()
			v.mu.Unlock()
			v.Log.Error("the backlog reached its limit; the sink will never get its oldest records", "records", n,
				"since_startup", v.discarded(), "limit_bytes", limit)
		}
		if err != nil && ctx.Err() == nil {
			v.Log.Warn("cannot skip the oldest records; retrying", "error", err)
		}
	}
}

// discarded counts the records that were discarded since startup.
func (v *delivery) discarded() (n uint64) {
	for _, s := range v.Stats().Shards {
		n += s.Discarded
	}
	return n
}
