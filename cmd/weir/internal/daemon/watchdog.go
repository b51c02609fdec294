package daemon

import (
	"time"

	"github.com/weir-agent/weir/internal/base/stages"
)

// diskPatience is how long a disk may hang before the watchdog gets no more pings. It outlasts the freeze for a snapshot,
// and lets a monitor read the cause from the status.
const diskPatience = time.Minute

// isAlive reports whether to ping the watchdog. A restart cures no hung disk, but the unit's OnFailure may.
func (d *Daemon) isAlive(patience time.Duration) bool {
	d.reporter.Status(true) // blocks if a part is deadlocked
	for _, stall := range d.storage.engine.Watch.Report(time.Now()).Stalls {
		diskHangs := stall.Kind == stages.Disk && stall.Lasts()
		if diskHangs && time.Since(stall.From) >= patience {
			d.log.Error("the disk still hangs, so the service manager's watchdog gets no ping", "since", stall.From)
			return false
		}
	}
	return true
}
