// Package testtier keeps slow tests out of go test -short, and out of make test. docs/development/testing.md describes the tiers.
package testtier

import (
	"runtime/debug"
	"slices"
	"testing"
)

// LeftOut is the reason that a skipped test gives if it runs without -short.
const LeftOut = "left out by -short"

// Binaries marks a test that needs an ordinary build of this module. make test-race skips it, because the race
// detector cannot see into another process. make test skips it unless it is marked with [Smoke].
func Binaries(t testing.TB) {
	t.Helper()
	if Race() {
		Full(t)
	}
	if !isSmoke(t) {
		Extended(t)
	}
}

// Full skips a test under -short. It marks tests that take long or need a program other than go.
func Full(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip(LeftOut)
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
