package spool

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-agent/weir/internal/base/beat"
	"github.com/weir-agent/weir/internal/storage/quarantine"
	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/wab/vfs"
)

// rereadInterval is how often a quarantined segment is tried again. A queue has no reload that could ask for that.
const rereadInterval = time.Minute

// unreadable has the reports of records that were skipped, and may yet come back from the quarantine. The account
// knows which of them have. It is safe for concurrent use.
type unreadable struct {
	mu      sync.Mutex
	reports map[string]segfile.Damage // by name

	// uncounted is the number of segments that have never been readable, so that the account lacks their records.
	uncounted atomic.Int64
	counting  sync.Mutex // held during recount
}

func (u *unreadable) add(d segfile.Damage) {
	if !d.Unreadable {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.reports == nil {
		u.reports = map[string]segfile.Damage{}
	}
	_, isKnown := u.reports[d.Name()] // a segment that cannot be moved either is reported again and again
	u.reports[d.Name()] = d
	if isUncounted(d) && !isKnown {
		u.uncounted.Add(1)
	}
}

func (u *unreadable) list() []segfile.Damage {
	u.mu.Lock()
	defer u.mu.Unlock()
	return slices.Collect(maps.Values(u.reports))
}

// recount updates uncounted from the quarantine, which keeps a report until its records are back.
func (u *unreadable) recount(data vfs.FS) error {
	if len(u.list()) == 0 {
		return nil
	}
	u.counting.Lock()
	defer u.counting.Unlock()
	reports, err := quarantine.List(data)
	if err != nil {
		return err
	}
	files, err := data.ReadDir(quarantine.Dir)
	if err != nil {
		return err
	}
	var segments int64
	for _, f := range files {
		stem, isSegment := strings.CutSuffix(f.Name, ".segment")
		isOwed := func(r quarantine.Report) bool { return isUncounted(r.Damage) && strings.HasPrefix(r.Name, stem+"-") }
		if isSegment && slices.ContainsFunc(reports, isOwed) {
			segments++
		}
	}
	u.uncounted.Store(segments)
	return nil
}

func isUncounted(d segfile.Damage) bool { return d.Unreadable && d.Lost < 0 }

// watchUnreadable keeps the count of the quarantined segments current, and has them read again, until ctx is done.
func (disk *storage) watchUnreadable(ctx context.Context) {
	lastRead := time.Now()
	for beat.Sleep(ctx, beat.Delay(0)) {
		_ = disk.unreadable.recount(disk.data) // the last count stays, and Wait reports the error
		if disk.unreadable.uncounted.Load() > 0 && time.Since(lastRead) >= rereadInterval {
			disk.engine.Reclaim()
			lastRead = time.Now()
		}
	}
}
