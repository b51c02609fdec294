//go:build !linux

package source

import "runtime"

// lockBatcherThread locks the calling goroutine to its thread for good. The thread exits with the
// goroutine.
func lockBatcherThread() { runtime.LockOSThread() }
