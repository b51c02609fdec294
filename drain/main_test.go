package drain

import (
	"log/slog"
	"runtime/debug"
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) {
	slog.SetDefault(slog.New(slog.DiscardHandler)) // most tests have no observer
	debug.SetGCPercent(400)                        // the simulations keep little, and allocate much
	goleak.VerifyTestMain(m)
}
