// Package testtier marks the tests that make test leaves to a later tier. See docs/development/testing.md, "Where a
// new test goes".
//
// The marks act only under -short, and never skip a test whose whole name is in -run. That is how CI runs the short
// form of a marked test.
package testtier

import (
	"flag"
	"os"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"
)

// The reasons that skipped tests give.
const (
	LeftToCI         = "left to CI by -short"
	LeftToPrerelease = "left to make prerelease by -short"
)

// smokeTests has the names of the top-level tests that have called Smoke.
var smokeTests sync.Map

// Extended leaves a test to CI and to the race detector. It marks a test that takes seconds.
func Extended(t testing.TB) {
	t.Helper()
	if !Race() {
		leaveOut(t, LeftToCI)
	}
}

// Full leaves a test to make prerelease, unless the table of promises names it. It marks a test that takes long or
// needs a program other than go.
func Full(t testing.TB) {
	t.Helper()
	leaveOut(t, LeftToPrerelease)
}

// Measurement keeps a test out of make test-race-core, which sets SKIP_MEASUREMENTS. It marks a test that measures
// rates, delays or memory over many records, which takes minutes under the race detector. Every other target treats the
// test as if it had no such mark.
func Measurement(t testing.TB) {
	t.Helper()
	if os.Getenv("SKIP_MEASUREMENTS") != "" {
		leaveOut(t, "left to make test-race by SKIP_MEASUREMENTS")
	}
}

// Smoke keeps a top-level test in make test although it runs one of our binaries.
func Smoke(t testing.TB) { smokeTests.Store(t.Name(), true) }

// Size returns short under -short, and full otherwise. It must not be called before the flags are
// parsed.
func Size[T any](short, full T) T {
	if testing.Short() {
		return short
	}
	return full
}

// Binaries is for the harnesses that build this module. It leaves a test to CI unless the test is marked with
// [Smoke]. The race detector cannot see into another process, so it gets no such test.
func Binaries(t testing.TB) {
	t.Helper()
	_, isSmoke := smokeTests.Load(topLevelName(t))
	if Race() || !isSmoke {
		leaveOut(t, LeftToCI)
	}
}

// Race reports whether this binary was built with the race detector.
func Race() bool {
	info, ok := debug.ReadBuildInfo()
	return ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
}

func leaveOut(t testing.TB, reason string) {
	t.Helper()
	if testing.Short() && !isAskedFor(t) {
		t.Skip(reason)
	}
}

func isAskedFor(t testing.TB) bool {
	pattern := flag.Lookup("test.run").Value.String()
	words := regexp.MustCompile(`\w+`).FindAllString(pattern, -1)
	return slices.Contains(words, topLevelName(t))
}

func topLevelName(t testing.TB) string {
	name, _, _ := strings.Cut(t.Name(), "/")
	return name
}
