package service

import (
	"os"
	"strconv"
	"syscall"
	"time"
)

// timerSlack is how late a sleep may end.
const timerSlack = time.Millisecond

// RelaxTimers lets the kernel end the process's sleeps up to a millisecond late. After each
// blocking system call, Go's monitor thread polls every 20 µs, which is a third of a quiet daemon's
// CPU time. It is best effort: with cgo it needs CAP_SYS_NICE.
//
// It waits for every thread, so call it before any can hang on a disk.
func RelaxTimers() {
	_, _, err := syscall.AllThreadsSyscall(syscall.SYS_PRCTL, syscall.PR_SET_TIMERSLACK, uintptr(timerSlack), 0)
	if err != syscall.ENOTSUP {
		return
	}
	threads, _ := os.ReadDir("/proc/self/task")
	for _, thread := range threads {
		_ = os.WriteFile("/proc/"+thread.Name()+"/timerslack_ns", strconv.AppendInt(nil, int64(timerSlack), 10), 0)
	}
}
