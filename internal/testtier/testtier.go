// Package testtier keeps slow tests out of go test -short. docs/testing.md describes the tiers.
package testtier

import (
	"runtime/debug"
	"slices"
	"testing"
)

// Full skips a test under -short. It marks tests that take long or need a program other than go.
func Full(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("left out by -short")
	}
}

// Slow is like Full, but keeps the test under the race detector, which only runs with -short.
func Slow(t testing.TB) {
	t.Helper()
	if !Race() {
		Full(t)
	}
}

// Race reports whether this binary was built with the race detector.
func Race() bool {
	info, ok := debug.ReadBuildInfo()
	return ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
}

// Size returns short under -short, and full otherwise. It must not be called before the flags are
// parsed.
func Size[T any](short, full T) T {
	if testing.Short() {
		return short
	}
	return full
}
