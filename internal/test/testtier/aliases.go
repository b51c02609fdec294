package testtier

import "testing"

// Slow is another name for [Extended].
func Slow(t testing.TB) {
	t.Helper()
	Extended(t)
}

// Fewer returns usual. New tests use [Size].
func Fewer[T any](_, usual T) T { return usual }
