package daemon

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/internal/beat"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab/segment"
)

// Each skip removes 1/skipShare of the limit, so that skips are not continuous.
const skipShare = 8

// limits enforces sink.max_backlog_bytes.
type limits struct {
	// allowance is how many bytes can be appended before any backlog reaches its limit. Deliveries do
	// not add to it; the backlogs are measured again when it is used up.
	allowance atomic.Int64
	measuring sync.Mutex
}

// admit implements wab.Options.Admit.
func (d *Daemon) admit(bytes int64) bool {
	bytes += 2 * segment.SectorBytes // more than the header and padding of a group
	if d.limits.allowance.Add(-bytes) >= 0 {
		return true
	}
	d.limits.measuring.Lock()
	defer d.limits.measuring.Unlock()
	cfg, allowance := d.config(), int64(math.MaxInt64)
	for i, s := range cfg.AllSinks() {
		limit, v := s.BacklogLimit(d.wab.MaxBytes()), d.deliveries[i]
		if limit == 0 {
			continue
		}
		left := limit - v.backlogBytes()
		if left <= 0 && s.WhenFull == config.SkipOldest {
			signal(v.overLimit)
			left = limit / skipShare
		}
		if left <= 0 {
			d.limits.allowance.Store(0)
			return false
		}
		allowance = min(allowance, left)
	}
	d.limits.allowance.Store(allowance - bytes)
	return true
}

// applyLimits gives the log and the dead-letter queues the size limits of a reloaded configuration.
func (d *Daemon) applyLimits(cfg *config.Config) {
	_ = d.wab.SetLimits(cfg.WAB.MaxBytes, minFreeBytes(cfg)) // a configured size is never negative
	d.wab.SetRetention(d.retention(cfg))
	for _, v := range d.deliveries {
		v.dead.SetMaxBytes(cfg.Drain.DeadLetterBytes)
	}
	d.limits.remeasure()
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

func (v *delivery) backlogBytes() (n int64) {
	for _, s := range v.shards {
		n += s.Stats().BacklogBytes
	}
	return n + v.dead.Stats().Backlog.Bytes
}

// skipOldest keeps the backlog of sink i within its limit, if it is set to, until ctx is done.
func (d *Daemon) skipOldest(ctx context.Context, i int) {
	v := d.deliveries[i]
	for {
		select {
		case <-beat.Next():
		case <-v.overLimit:
		case <-ctx.Done():
			return
		}
		cfg := d.config()
		s := cfg.AllSinks()[i]
		limit := s.BacklogLimit(d.wab.MaxBytes())
		if s.WhenFull != config.SkipOldest || v.backlogBytes() < limit {
			continue
		}
		n, err := v.discard(ctx, tally.OverLimit, limit-limit/skipShare)
		if n > 0 {
			v.mu.Lock()
			v.skippedAt = time.Now()
			v.mu.Unlock()
			v.log.Error("the backlog reached its limit; the sink will never get its oldest records", "records", n,
				"since_startup", v.discarded(), "limit_bytes", limit)
		}
		if err != nil && ctx.Err() == nil {
			v.log.Warn("cannot skip the oldest records; retrying", "error", err)
		}
	}
}

// discard calls Discard on the current drain, and gives up if that stops.
func (v *delivery) discard(ctx context.Context, cause tally.Kind, keepBytes int64) (uint64, error) {
	v.mu.Lock()
	current, running := v.drain, v.running
	v.mu.Unlock()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(running, cancel)()
	return v.account.Discard(cause, func() (uint64, error) { return current.Discard(ctx, keepBytes) })
}

// discarded counts the records that were discarded since startup.
func (v *delivery) discarded() (n uint64) {
	for _, s := range v.stats().Shards {
		n += s.Discarded
	}
	return n
}

// discard implements admin.Options.Discard.
func (d *Daemon) discard(ctx context.Context, sink string) (uint64, error) {
	for _, v := range d.deliveries {
		if v.name == sink {
			n, err := v.discard(context.WithoutCancel(ctx), tally.Discarded, 0)
			d.unlimited.Warn("an operator discarded a sink's backlog", "sink", sink, "records", n)
			return n, err
		}
	}
	return 0, fmt.Errorf("there is no sink %q: weir status lists the sinks", sink)
}
