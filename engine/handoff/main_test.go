package handoff

import (
	"runtime/debug"
	"testing"
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // The simulations keep little, and allocate much.
	m.Run()
}
