package source

import (
	"runtime"

	"golang.org/x/sys/unix"
)

// batcherNice is added to the nice value of a batcher's thread. When it competes with a normal thread for
// a CPU, it still gets a quarter of the time.
const batcherNice = 5

// lockBatcherThread locks the calling goroutine to its thread for good and lowers the thread's
// priority. A batcher reads and hashes continuously while there is a backlog, and threads that need to
// sync or ack would otherwise wait milliseconds for its time slice to end. The thread exits with
// the goroutine.
func lockBatcherThread() {
	runtime.LockOSThread()
	now, err := unix.Getpriority(unix.PRIO_PROCESS, 0)
	if err != nil {
		return
	}
	// Getpriority returns 20 minus the nice value. If Setpriority is denied, for example by
	// seccomp, the thread keeps its normal priority.
	_ = unix.Setpriority(unix.PRIO_PROCESS, unix.Gettid(), min(20-now+batcherNice, 19))
}
