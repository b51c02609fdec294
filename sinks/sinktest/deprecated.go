package sinktest

import (
	"cmp"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/sinks"
)

// CloseInTime fails the test unless s.Close returns nil within limit.
//
// Deprecated: Use [CloseWithin].
func CloseInTime(t *testing.T, s sinks.Sink, limit time.Duration) {
	t.Helper()
	CloseWithin(t, s, limit)
}

// Faults checks that each change to good options makes Check fail as wanted.
//
// Deprecated: Use [WantCheckErrors].
func Faults[O interface{ Check() error }](t *testing.T, good O, changes map[string]struct {
	Change func(o *O)
	Want   string
},
) {
	t.Helper()
	WantCheckErrors(t, good, changes)
}

// FreeAddress returns a loopback address that nothing listens on.
//
// Deprecated: Listen on port 0 instead.
func FreeAddress(t testing.TB) string {
	t.Helper()
	return testaddr.Reserve(t)
}

// LeaveOut skips the test because server is missing.
//
// Deprecated: Use [SkipMissing].
func LeaveOut(t testing.TB, server, install string) {
	t.Helper()
	SkipMissing(t, server, install)
}

// ReadAgain checks that s rereads a file of credentials.
//
// Deprecated: Use [WantReload].
func ReadAgain(t *testing.T, s sinks.Sink, file, wrong, missing, right string) {
	t.Helper()
	WantReload(t, s, file, wrong, missing, right)
}

// adoptDeprecated lets the deprecated fields stand in for their unset replacements.
func (p *Process) adoptDeprecated() {
	if p.Ready == nil {
		p.Ready = p.Serves
	}
	p.RestartOn, p.StopSignal = cmp.Or(p.RestartOn, p.Again), cmp.Or(p.StopSignal, p.End)
}
