package proc

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// Activity is what the running threads of a process have done so far. It is exact enough for a process
// that is almost idle.
type Activity struct {
	CPU     time.Duration
	Wakeups int64 // times that a thread was given a core
	Written int64 // bytes sent to the disk
}

// ActivityOf reads a process's activity from /proc.
func ActivityOf(pid int) (a Activity, err error) {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", pid)) // the pattern is valid
	for _, path := range threads {
		var ran, waited, wakeups int64
		text, err := os.ReadFile(path)
		if err != nil {
			continue // the thread has ended
		}
		if _, err := fmt.Sscan(string(text), &ran, &waited, &wakeups); err != nil {
			return a, fmt.Errorf("proc: %s: %w", path, err)
		}
		a.CPU, a.Wakeups = a.CPU+time.Duration(ran), a.Wakeups+wakeups
	}
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", pid))
	if err == nil {
		_, written, _ := strings.Cut(string(text), "\nwrite_bytes:")
		_, err = fmt.Sscan(written, &a.Written)
	}
	if err != nil {
		return a, fmt.Errorf("proc: bytes written by %d: %w", pid, err)
	}
	return a, nil
}
