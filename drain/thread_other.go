//go:build !linux

package drain

import "runtime"

// lockFeedThread locks the calling goroutine to its thread for good. The thread exits with the
// goroutine.
func lockFeedThread() { runtime.LockOSThread() }
