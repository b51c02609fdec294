//go:build !linux && !darwin

package setup

func sendQueue(uintptr) int { return 0 }
