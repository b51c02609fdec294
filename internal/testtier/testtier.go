// Package testtier keeps slow tests out of go test -short. docs/testing.md describes the tiers.
package testtier

import "testing"

// Full skips a test under -short. It marks tests that take long or need a program other than go.
func Full(t testing.TB) {
	t.Helper()
	if testing.Short() {
		t.Skip("left out by -short")
	}
}

// Size returns short under -short, and full otherwise. It must not be called before the flags are
// parsed.
func Size[T any](short, full T) T {
	if testing.Short() {
		return short
	}
	return full
}
