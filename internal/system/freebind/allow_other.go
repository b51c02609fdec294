//go:build !linux

package freebind

const isSupported = false

func allow(uintptr) {}
