//go:build !linux

package service

import "runtime/debug"

// ReleaseStartPages releases the heap memory that only startup needed.
func ReleaseStartPages() { debug.FreeOSMemory() }
