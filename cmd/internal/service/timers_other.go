//go:build !linux

package service

// RelaxTimers does nothing on this system.
func RelaxTimers() {}
