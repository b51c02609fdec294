// Package testtier keeps slow tests out of go test -short. docs/testing.md describes the tiers.
package testtier

import (
	"os"
	"runtime/debug"
	"slices"
	"testing"
)

const (
	// LeftOut is the reason that a skipped test gives if it runs without -short.
	LeftOut = "left out by -short"
	// BinariesVariable is set by make test. It keeps the tests that call Binaries under -short.
	BinariesVariable = "TEST_BINARIES"
)

// Binaries marks a test that needs an ordinary build of this module. go test -short skips it, but make
// test runs it.
func Binaries(t testing.TB) {
	t.Helper()
	if os.Getenv(BinariesVariable) == "" {
		Full(t)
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
