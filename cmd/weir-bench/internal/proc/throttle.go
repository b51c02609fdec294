package proc

import (
	"context"
	"errors"
	"syscall"
	"time"
)

const (
	// throttlePeriod is the default period of a container's CPU limit.
	throttlePeriod = 100 * time.Millisecond
	throttleCheck  = 5 * time.Millisecond
)

// Throttle limits a process to a share of one core until ctx is done. Like a container's CPU limit, it stops a process
// that has used its quota until the next period, but it needs no privileges.
func Throttle(ctx context.Context, pid int, cores float64) error {
	quota := time.Duration(cores * float64(throttlePeriod))
	used, err := ActivityOf(pid)
	allowed := used.CPU
	for err == nil && ctx.Err() == nil {
		end := time.Now().Add(throttlePeriod)
		allowed = min(allowed, used.CPU) + quota // an excess carries over, and an unused quota does not
		if used.CPU < allowed {
			err = syscall.Kill(pid, syscall.SIGCONT)
		}
		for err == nil && used.CPU < allowed && time.Now().Before(end) {
			time.Sleep(throttleCheck)
			used, err = ActivityOf(pid)
		}
		if err == nil && used.CPU >= allowed {
			err = syscall.Kill(pid, syscall.SIGSTOP)
		}
		time.Sleep(time.Until(end))
	}
	return errors.Join(err, syscall.Kill(pid, syscall.SIGCONT))
}
